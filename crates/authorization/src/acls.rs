//! Mesos' access control lists, which its flag `--acls` names: who may do what to whom.
//!
//! Of an action's rules, the first one decides that names both the caller and the object. ANY and NONE
//! name everybody: ANY allows, and NONE refuses. Where no rule decides, `permissive` does.

mod act;
mod file;

pub use act::Act;

use std::collections::BTreeMap;

/// The rules of one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acls {
    /// Whether that is allowed which no rule is about.
    pub permissive: bool,
    /// In their order.
    pub rules: BTreeMap<Act, Vec<Rule>>,
    /// Actions in the file that nothing here does.
    pub idle: Vec<String>,
}

/// One rule of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub principals: Entity,
    pub objects: Entity,
}

/// Whom or what a rule names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entity {
    /// Everybody, and allows it.
    Any,
    /// Everybody, and refuses it.
    None,
    Some(Vec<String>),
}

impl Default for Acls {
    fn default() -> Self {
        Self { permissive: true, rules: BTreeMap::new(), idle: Vec::new() }
    }
}

impl Acls {
    /// Whether a caller may do this. A caller without a principal is named only by ANY and NONE, and so is
    /// an action on all objects at once.
    #[must_use]
    pub fn allow(&self, principal: Option<&str>, act: Act, object: Option<&str>) -> bool {
        let mut deciding = self.rules_of(act).filter_map(|Rule { principals, objects }| {
            let who = principals.judge(|name| principal == Some(name))?;
            let what = objects.judge(|name| object.is_some_and(|it| act.covers(name, it)))?;
            Some(who && what)
        });
        deciding.next().unwrap_or(self.permissive)
    }

    /// Whether the caller may do this to everything.
    #[must_use]
    pub fn allow_all(&self, principal: Option<&str>, act: Act) -> bool {
        self.allow_most(principal, act, false)
    }

    /// Whether there may be something to which the caller may do this.
    #[must_use]
    pub fn allow_some(&self, principal: Option<&str>, act: Act) -> bool {
        self.allow_most(principal, act, act.has_objects())
    }

    /// `wanted`: the answer for a part that decides.
    fn allow_most(&self, principal: Option<&str>, act: Act, wanted: bool) -> bool {
        let mut deciding = self.rules_of(act).filter_map(|Rule { principals, objects }| {
            let who = principals.judge(|name| principal == Some(name))?;
            match objects {
                Entity::Any => Some(who),
                Entity::None => Some(false),
                Entity::Some(names) => (!names.is_empty() && who == wanted).then_some(wanted),
            }
        });
        deciding.next().unwrap_or(self.permissive)
    }

    fn rules_of(&self, act: Act) -> impl Iterator<Item = &Rule> {
        self.rules.get(&act).into_iter().flatten()
    }
}

impl Act {
    /// Whether a rule that names `named` is about `object`.
    fn covers(self, named: &str, object: &str) -> bool {
        let above = named.strip_suffix('%').filter(|above| above.ends_with('/'));
        match above.filter(|_| self.is_about_roles()) {
            Some(above) => object.starts_with(above),
            None => named == object,
        }
    }
}

impl Entity {
    /// Whether it allows or refuses. `None`: it does not name what was asked for.
    fn judge(&self, is_meant: impl Fn(&str) -> bool) -> Option<bool> {
        match self {
            Self::Any => Some(true),
            Self::None => Some(false),
            Self::Some(names) => names.iter().any(|name| is_meant(name)).then_some(true),
        }
    }
}
