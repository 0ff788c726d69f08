//! The rules as Mesos' JSON has them. Errors name what to write instead; the reader of the file adds the
//! line.

use super::{Acls, Act, Entity, Rule, act::IDLE};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use std::fmt;

const PRINCIPALS: &str = "principals";

impl<'de> Deserialize<'de> for Acls {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Lists)
    }
}

struct Lists;

impl<'de> Visitor<'de> for Lists {
    type Value = Acls;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with a list of rules for each action")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Acls, A::Error> {
        let mut acls = Acls::default();
        while let Some(name) = map.next_key::<String>()? {
            if name == "permissive" {
                acls.permissive = map.next_value()?;
            } else if let Some(act) = Act::named(&name) {
                acls.rules.entry(act).or_default().extend(map.next_value_seed(Rules(act))?);
            } else if IDLE.contains(&name.as_str()) {
                map.next_value::<Vec<IgnoredAny>>()?;
                acls.idle.push(name);
            } else {
                return Err(A::Error::custom(unknown(&name)));
            }
        }
        Ok(acls)
    }
}

fn unknown(name: &str) -> String {
    let stem = name.trim_end_matches('s');
    let mut names = Act::ALL.iter().map(|(_, known, _)| *known).chain(["permissive"]);
    let near = names.find(|known| !stem.is_empty() && known.starts_with(stem));
    match near {
        Some(near) => format!("{name:?} is no action of Mesos' rules; write {near:?}"),
        None => format!("{name:?} is no action of Mesos' rules; correct it, or leave it out"),
    }
}

/// The rules of one action.
struct Rules(Act);

impl<'de> DeserializeSeed<'de> for Rules {
    type Value = Vec<Rule>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Vec<Rule>, D::Error> {
        from.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Rules {
    type Value = Vec<Rule>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list of rules in [ ] for {:?}", self.0.name())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<Rule>, A::Error> {
        let mut rules = Vec::new();
        while let Some(rule) = list.next_element_seed(One(self.0))? {
            rules.push(rule);
        }
        Ok(rules)
    }
}

/// One rule of an action.
struct One(Act);

impl<'de> DeserializeSeed<'de> for One {
    type Value = Rule;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Rule, D::Error> {
        from.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for One {
    type Value = Rule;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a rule with {PRINCIPALS:?} and {:?}", self.0.objects())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Rule, A::Error> {
        let (name, expected) = (self.0.name(), self.0.objects());
        let (mut principals, mut objects) = (None, None);
        while let Some(key) = map.next_key::<String>()? {
            if key == PRINCIPALS {
                principals = Some(map.next_value()?);
            } else if key == expected {
                objects = Some(map.next_value()?);
            } else {
                return Err(A::Error::custom(format!(
                    "{key:?} is in no rule of {name:?}: it has {PRINCIPALS:?} and {expected:?}"
                )));
            }
        }
        let missing = |key: &str| {
            A::Error::custom(format!(
                "a rule of {name:?} lacks {key:?}; for everybody and everything, write {{\"type\": \"ANY\"}}"
            ))
        };
        Ok(Rule {
            principals: principals.ok_or_else(|| missing(PRINCIPALS))?,
            objects: objects.ok_or_else(|| missing(expected))?,
        })
    }
}

/// An entity as it is written. Values beside ANY or NONE mean nothing, as in Mesos.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    #[serde(default, rename = "type")]
    kind: Kind,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
enum Kind {
    Any,
    None,
    #[default]
    Some,
}

impl TryFrom<String> for Kind {
    type Error = String;

    fn try_from(word: String) -> Result<Self, String> {
        match word.as_str() {
            "ANY" => Ok(Self::Any),
            "NONE" => Ok(Self::None),
            "SOME" => Ok(Self::Some),
            _ => Err(format!(
                "{word:?} is no type: write \"ANY\" or \"NONE\", or names as {{\"values\": [{word:?}]}}"
            )),
        }
    }
}

impl<'de> Deserialize<'de> for Entity {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Written { kind, values } = Written::deserialize(from)?;
        Ok(match kind {
            Kind::Any => Self::Any,
            Kind::None => Self::None,
            Kind::Some => Self::Some(values),
        })
    }
}
