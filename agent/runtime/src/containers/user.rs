//! The user a task runs as.

use std::ffi::CString;

use crate::containers::ContainerSpec;
use headroom_agent_core::failure::FailureCause;
use headroom_authorization::grant::PERSON_UIDS;
use nix::unistd::{
    Gid, Group, Uid, User, geteuid, getgrouplist, getgroups, setgroups, setresgid, setresuid,
};

/// The user without rights (the kernel's `overflowuid`).
pub const NOBODY: &str = "65534";

/// Groups whose members can make themselves root: by a daemon's socket, or by the disk.
const POWERFUL: [&str; 5] = ["docker", "lxd", "incus-admin", "libvirt", "disk"];

/// A resolved user: all that the child needs, looked up before the fork.
#[derive(Clone, Debug)]
pub struct TaskUser {
    pub(crate) uid: Uid,
    pub(crate) gid: Gid,
    groups: Vec<Gid>,
    /// Whether `groups` is known to have none of [`POWERFUL`]. Looking those up is slow.
    is_powerless: bool,
}

impl TaskUser {
    /// Looks `name` up, by name or number. A number needs no entry in the node's list of users.
    /// Without root only our own user is possible.
    pub fn resolve(name: &str) -> Result<Option<TaskUser>, String> {
        let number = name.parse().ok().map(Uid::from_raw);
        let found = number.map_or_else(|| User::from_name(name), User::from_uid);
        let found = found.map_err(|e| format!("the user {name:?} cannot be looked up: {e}"))?;
        if let Some(number) = number.filter(|number| PERSON_UIDS.contains(&number.as_raw())) {
            check_unused(number, found.as_ref())?;
        }
        let Some(user) = found else {
            return match TaskUser::numbered(name) {
                _ if number == Some(geteuid()) => Ok(None),
                Some(user) => Ok(Some(user)),
                None => Err(format!("there is no user {name:?} on this agent")),
            };
        };
        if user.uid == geteuid() {
            return Ok(None);
        }
        if !geteuid().is_root() {
            return Err(format!("an agent without root cannot run tasks as {name:?}"));
        }
        let c_name = CString::new(user.name.as_str())
            .map_err(|_| format!("the user {name:?} has a NUL in its name"))?;
        let groups = getgrouplist(&c_name, user.gid)
            .map_err(|e| format!("the groups of user {name:?} cannot be looked up: {e}"))?;
        Ok(Some(TaskUser { uid: user.uid, gid: user.gid, groups, is_powerless: false }))
    }

    /// The user of a container, on this node.
    pub fn of(spec: &ContainerSpec) -> Result<Option<TaskUser>, String> {
        match spec.user.as_deref().map(TaskUser::resolve).transpose() {
            // Only the image knows the user. A number can own files of the node all the same; for a
            // name the task's files are fetched without rights.
            Err(_) if spec.docker.is_some() => {
                let number = spec.user.as_deref().and_then(TaskUser::numbered);
                Ok(number.or_else(|| TaskUser::numbered(NOBODY)))
            }
            found => found.map(Option::flatten),
        }
    }

    /// `UnknownUser`, if this node has no account for the container that the agent can use.
    pub fn failure_of(spec: &ContainerSpec) -> Option<FailureCause> {
        TaskUser::of(spec).is_err().then_some(FailureCause::UnknownUser)
    }

    /// A user that the node does not know, with a group of the same number.
    fn numbered(name: &str) -> Option<TaskUser> {
        let number = name.parse().ok().filter(|_| geteuid().is_root())?;
        let (uid, gid) = (Uid::from_raw(number), Gid::from_raw(number));
        Some(TaskUser { uid, gid, groups: vec![gid], is_powerless: false })
    }

    /// Who a helper of a task of `user` is, if it must not be root. `None`: the agent's user, who is not.
    pub(crate) fn unprivileged(user: Option<TaskUser>) -> Option<TaskUser> {
        user.filter(|user| !user.uid.is_root()).or_else(|| TaskUser::numbered(NOBODY))
    }

    /// For a task that must not become root.
    pub(crate) fn without_power(mut self) -> TaskUser {
        if std::mem::replace(&mut self.is_powerless, true) {
            return self;
        }
        let powerful = POWERFUL.map(|name| Group::from_name(name).ok().flatten());
        let powerful: Vec<_> = powerful.into_iter().flatten().map(|group| group.gid).collect();
        self.groups.retain(|group| !powerful.contains(group));
        self
    }

    pub fn ids(&self) -> (Uid, Gid) {
        (self.uid, self.gid)
    }

    /// Has the kernel check this thread's file access for `user` during `act`. A file server may refuse root.
    pub fn with_file_access<T>(user: Option<&TaskUser>, act: impl FnOnce() -> T) -> T {
        let Some(user) = user else { return act() };
        let set_groups = |groups: &[Gid]| {
            let groups: Vec<_> = groups.iter().map(|group| group.as_raw()).collect();
            // SAFETY: the kernel reads this many IDs. Unlike the C library's function, it changes only this thread.
            unsafe { libc::syscall(libc::SYS_setgroups, groups.len(), groups.as_ptr()) };
        };
        let own = getgroups().unwrap_or_default();
        set_groups(&user.groups);
        let done = headroom_linux::safe_path::as_owner(Some(user.ids()), act);
        set_groups(&own);
        done
    }

    /// Becomes the user, for good: groups first, as a plain user may not change them.
    pub(crate) fn become_it(&self) -> Result<(), nix::Error> {
        setgroups(&self.groups)?;
        setresgid(self.gid, self.gid, self.gid)?;
        setresuid(self.uid, self.uid, self.uid)
    }
}

/// The number of a person must open no files of the node's own accounts.
fn check_unused(number: Uid, account: Option<&User>) -> Result<(), String> {
    let group = Group::from_gid(Gid::from_raw(number.as_raw()));
    let group =
        group.map_err(|error| format!("the group {number} cannot be looked up: {error}"))?;
    let holder = match (account, group) {
        (Some(account), _) => format!("account {}", account.name),
        (None, Some(group)) => format!("group {}", group.name),
        (None, None) => return Ok(()),
    };
    Err(format!(
        "the node's {holder} has the number {number}, which the cluster uses for a person without an account; \
         ask its owner to change that number, or to give you an account"
    ))
}
