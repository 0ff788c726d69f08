//! What the caller of a request may do. Each request gets its [`Rights`] at the [`middleware`],
//! before any service sees it. `headroom_authorization` has the rules.

mod audit;
mod authentication;
mod bodies;
mod commands;
mod credentials;
mod delegated;
mod exec;
mod job_credentials;
mod launches;
pub mod methods;
pub mod middleware;
mod operations;
pub mod owners;
mod restriction;
mod session_key;
pub mod visibility;

use crate::{
    access::listeners::Socket,
    driver::{CallError, Driver},
};
use audit::Refusals;
pub use credentials::{COOKIE, session_of_browser};
use headroom_allocator_core::command::{Caller, Command, FrameworkInfo};
use headroom_authorization::{
    Account, Action, Denied, Object, Owner, Principal, Thing, User, acls::Act, grant::ALL,
};
use headroom_jobs::engine::Viewer;
use headroom_server::users;
use headroom_types::{ids::FrameworkId, names::name_error};
use nix::unistd::geteuid;
use owners::Owned;
use session_key::SessionKey;
use std::{
    path::PathBuf,
    sync::{Arc, LazyLock},
};
use thiserror::Error;
use tokio::task::spawn_blocking;
use tonic::{Request, Status};

/// A warning, in the log and in `headroom status`.
pub const OPEN: &str = "everybody who reaches the allocator's address is root on all nodes: close the \
     cluster with `headroom secure`";

/// What all callers' rights have in common.
#[derive(Debug)]
pub struct Settings {
    sessions: SessionKey,
    /// Whoever may write to this socket may run containers.
    docker_socket: PathBuf,
    driver: Driver,
    socket: Arc<Socket>,
    refusals: Refusals,
    job_keys: job_credentials::KeysInUse,
}

impl Settings {
    pub fn new(docker_socket: PathBuf, driver: Driver, socket: Arc<Socket>) -> Self {
        let (sessions, refusals) = Default::default();
        Self { sessions, docker_socket, driver, socket, refusals, job_keys: Default::default() }
    }

    /// Whether everybody who reaches the allocator is an operator.
    fn are_open(&self) -> bool {
        let has_rules = || self.socket.rules.rules().acls.is_some();
        self.socket.reaches_others() && !self.driver.access().is_closed() && !has_rules()
    }
}

/// The rights of the caller of one request. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Rights {
    pub principal: Principal,
    /// The caller's name, for the records of what was done.
    pub who: Arc<str>,
    /// Whether the caller has proved that name by a key or secret.
    has_proved: bool,
    /// Whether a closed cluster would let the caller in, too.
    is_lasting: bool,
    /// The caller, if it is a user of this machine whose rights can change: not root.
    pub local_user: Option<String>,
    pub settings: Arc<Settings>,
}

/// Why a caller does not get what it wants.
#[derive(Debug, Error)]
pub enum RightsError {
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error(transparent)]
    Call(#[from] CallError),
}

impl From<RightsError> for Status {
    fn from(error: RightsError) -> Self {
        match error {
            RightsError::Denied(denied) => Self::permission_denied(denied.to_string()),
            RightsError::Call(error) => error.into(),
        }
    }
}

impl Rights {
    /// The rights of a gRPC request.
    ///
    /// # Errors
    /// The request did not pass the middleware.
    pub fn of<T>(request: &Request<T>) -> Result<Self, Status> {
        let rights = request.extensions().get::<Self>().cloned();
        rights.ok_or_else(|| Status::permission_denied(Denied::Unknown.to_string()))
    }

    pub const fn is_lasting(&self) -> bool {
        self.is_lasting
    }

    pub fn are_all(&self) -> bool {
        self.principal == Principal::Operator
    }

    /// Whether the caller may do what Mesos' rules have no action for.
    pub fn check_operator(&self) -> Result<(), RightsError> {
        Ok(self.principal.may(Action::Operate(Act::UpdateQuotas, Object::All))?)
    }

    /// What an operator should know about everybody's rights.
    pub fn warning(&self) -> Option<&'static str> {
        self.settings.are_open().then_some(OPEN)
    }

    pub(crate) fn uid(&self) -> Option<u32> {
        self.principal.own_user().map(|user| user.uid)
    }

    /// The name that the caller, or the launcher of a calling task, has proved. Empty: it has none, or is a
    /// user of this machine.
    pub fn proved_name(&self) -> &str {
        match self.principal.named() {
            Some(named) => &named.name,
            None if self.has_proved => &self.who,
            None => "",
        }
    }

    /// Who asks about jobs. `login`: the caller's user on its own machine, which counts only where an open cluster
    /// cannot tell who calls.
    pub fn viewer(&self, login: &str) -> Viewer {
        let proved = self.proved_name().to_owned();
        let name = match &self.local_user {
            _ if !proved.is_empty() => &proved,
            Some(user) => user,
            None if self.is_lasting && self.are_all() => own_user(),
            None if self.are_all() && name_error(login).is_none() => login,
            None => &*self.who,
        };
        Viewer { name: name.to_owned(), proved: proved.clone(), principal: self.principal.clone() }
    }

    /// Whether the caller may change just this. For what names no role and no principal, the middleware has
    /// asked.
    pub fn check(&self, command: &Command) -> Result<(), Denied> {
        commands::check(&self.principal, command)
    }

    /// The user that the caller's framework gets if it names none.
    pub fn complete(&self, user: &mut String) {
        let granted = || Some(self.principal.named()?.grant.users.first()?.clone());
        let own = self.principal.own_user().map(|user| user.name.clone()).or_else(granted);
        if let Some(own) = own.filter(|own| user.is_empty() && own != ALL) {
            *user = own;
        }
    }

    /// The role that the caller's framework gets instead of the default one, which the caller may not use.
    pub fn only_role(&self) -> Option<&str> {
        let [role] = &self.principal.named()?.grant.roles[..] else { return None };
        let may_use_default = self.principal.may(Action::UseRole("*")).is_ok();
        if may_use_default { None } else { Some(role) }
    }

    /// A role that the caller's grant names, or else the default one.
    pub fn some_role(&self) -> Vec<String> {
        let granted = self.principal.named().and_then(|named| named.grant.roles.first());
        vec![granted.map_or("*", String::as_str).to_owned()]
    }

    /// The user that the caller's tasks run as if nobody chooses one. `login`: its user on its own machine.
    pub async fn default_user(&self, login: String) -> String {
        if self.check_user(&login, Action::RunAs).await.is_ok() {
            return login;
        }
        let mut user = String::new();
        self.complete(&mut user);
        if user.is_empty() { login } else { user }
    }

    /// Whether the caller may have a framework with this user and these roles.
    pub async fn check_framework(&self, info: &FrameworkInfo) -> Result<(), RightsError> {
        // Mesos' rules are about the users of tasks.
        if !self.has_rules() {
            self.check_user(&info.user, Action::RunAs).await?;
        }
        Ok(info.roles.iter().try_for_each(|role| self.principal.may(Action::UseRole(role)))?)
    }

    /// Whoever may run no task has no use for the store, or for secrets.
    pub async fn check_runs_tasks(&self) -> Result<(), RightsError> {
        if self.are_all() {
            return Ok(());
        }
        let mut info = FrameworkInfo { roles: self.some_role(), ..FrameworkInfo::default() };
        self.complete(&mut info.user);
        self.check_framework(&info).await
    }

    /// Whether the caller may subscribe as this framework, which may be there already. Returns a
    /// new session.
    pub async fn subscribe(
        &self,
        driver: &Driver,
        id: Option<FrameworkId>,
        info: &mut FrameworkInfo,
    ) -> Result<u64, RightsError> {
        self.sign(info);
        if !self.are_all() {
            self.complete(&mut info.user);
            self.check_framework(info).await?;
            let given = info.given_id.clone();
            let known = driver.peek(move |machine, _| {
                let frameworks = &machine.state().frameworks;
                let id = id.or_else(|| frameworks.find(&given))?;
                Some((id, Owned::of(id, &frameworks.get(&id)?.info)))
            });
            if let Some((id, owner)) = known.await? {
                self.own(Thing::Framework(&id.to_string()), &owner).await?;
            }
        }
        Ok(self.session())
    }

    /// Enters into a framework's description who has made it, and what follows from that.
    fn sign(&self, info: &mut FrameworkInfo) {
        self.proved_name().clone_into(&mut info.principal);
        info.parent_job = self.principal.scope().map(|scope| scope.job);
        info.only_revocable |= self.is_lent_job();
    }

    /// Only the other allocators of the cluster may list the store.
    pub fn check_standby(&self) -> Result<(), RightsError> {
        match &self.principal {
            Principal::Node(key) if *key != self.settings.driver.access().cluster => {
                Err(Denied::Node.into())
            }
            _ => Ok(()),
        }
    }

    /// A new session, which says who the caller is.
    pub(crate) fn session(&self) -> u64 {
        self.settings.sessions.give((self.uid(), self.proved_name()))
    }

    fn has_rules(&self) -> bool {
        self.principal.named().is_some_and(|named| named.acls.is_some())
    }

    /// Whether the caller opened this session.
    pub fn check_session(&self, caller: Caller) -> Result<(), Denied> {
        if self.are_all()
            || self.settings.sessions.is_of(caller.session, (self.uid(), self.proved_name()))
        {
            return Ok(());
        }
        // The session tells only whose it is not.
        let thing = Thing::Framework(&caller.framework.to_string()).to_string();
        let (owner, name) = ("somebody else".to_owned(), self.who.to_string());
        Err(match self.principal.named() {
            Some(_) => Denied::OtherPrincipal { name, thing, owner },
            None => Denied::NotOwner { thing, owner, user: name },
        })
    }

    /// Whether the caller may act on something of `owner`.
    pub async fn own(&self, thing: Thing<'_>, owner: &Owned) -> Result<(), RightsError> {
        let Owned { user, principal, lineage } = owner;
        let lineage = *lineage;
        self.check_user(user, |user| Action::Own(thing, Owner { user, principal, lineage })).await
    }

    async fn check_user<'a>(
        &self,
        name: &'a str,
        action: impl FnOnce(Account<'a>) -> Action<'a>,
    ) -> Result<(), RightsError> {
        let is_own = |user: &&User| user.name == name;
        let uid = match self.principal.own_user().filter(is_own) {
            Some(own) => Some(own.uid),
            None => {
                let name = name.to_owned();
                // The database of users may be slow.
                spawn_blocking(move || uid_of(&name)).await.unwrap_or_default()
            }
        };
        let name = match (name, self.principal.named()) {
            // The agent's user, who needs a right of its own.
            ("", Some(_)) => "root",
            ("", None) => "the agent's user",
            (name, _) => name,
        };
        Ok(self.principal.may(action(Account { name, uid }))?)
    }
}

/// The user that this allocator runs as.
pub(crate) fn own_user() -> &'static str {
    static NAME: LazyLock<String> = LazyLock::new(|| users::name_of(geteuid().as_raw()));
    &NAME
}

/// The number of a user that a framework or task names. Without a name it is the agent's user, who
/// is this allocator's where both serve only their own machine.
fn uid_of(name: &str) -> Option<u32> {
    if name.is_empty() { Some(geteuid().as_raw()) } else { users::uid_of(name) }
}
