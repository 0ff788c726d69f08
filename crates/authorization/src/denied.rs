//! The words of a refusal: what may not be done, and what to do instead.

use super::{MissingRight, Object};
use crate::acls::Act;
use thiserror::Error;

/// Why a caller may not do something, and what to do instead.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Denied {
    #[error(
        "only root and the user that runs the allocator may do this, and no task may: use sudo, or have \
             them run `headroom grant user:YOU --operator`"
    )]
    NotOperator,
    #[error("{user} may run tasks only as {user}, not as {asked}: name no other user, or use sudo")]
    OtherUser { user: String, asked: String },
    #[error("{thing} belongs to {owner}, not to {user}: use sudo")]
    NotOwner { thing: String, owner: String, user: String },
    #[error(
        "{0} may not use Docker on this machine: run it without an image, or have {0} added to the \
             group of Docker's socket"
    )]
    NoDocker(String),
    #[error("{0} may not mount paths of the node into tasks: leave the volumes out, or use sudo")]
    NoMounts(String),
    #[error("{0} is another user's file: upload your own")]
    OthersFile(String),
    #[error(
        "the kernel does not say whose connection this is: call from this machine, and keep the \
             connection open"
    )]
    Unknown,
    #[error("a task has no more rights than its launcher: {0}")]
    Launcher(Box<Denied>),
    #[error(
        "a task has no more rights than its launcher, who was revoked or is not known here: give the task \
             a token (`headroom token create NAME`)"
    )]
    NoLauncher,
    #[error(
        "job {job} can open only itself and the jobs that it has submitted, not {thing}; a job that is submitted with \
         --manage-jobs can open all jobs of its owner"
    )]
    OutOfScope { job: u64, thing: String },
    #[error(
        "job {job} is lent, so it can submit only lent jobs; a job that is submitted with --manage-jobs can submit \
         guaranteed ones"
    )]
    GuaranteedChild { job: u64 },
    #[error("{0}")]
    NotGranted(Box<MissingRight>),
    #[error(
        "Mesos' rules (`acls`) don't let {} do this: {act} for {object}; add a rule there, or use \
             `headroom grant`",
        if name.is_empty() { "callers without a principal" } else { name }
    )]
    ByRules { name: String, act: &'static str, object: String },
    #[error(
        "Mesos' rules (`acls`) keep role {0} from callers without a principal: name another role, or send \
             a principal and its secret"
    )]
    ClosedRole(String),
    #[error(
        "the secret is not that of principal {0:?} in the file that `credentials` names: correct it"
    )]
    WrongSecret(String),
    #[error(
        "the secret of {0} came unencrypted, so others may know it: change it in the file that `credentials` \
             names, and use https or `headroom proxy`"
    )]
    OverheardInFile(String),
    #[error("{thing} belongs to {owner}, not to {name}: only its owner and operators may do this")]
    OtherPrincipal { name: String, thing: String, owner: String },
    #[error(
        "a node's key only connects its agent: sign in with an invitation of `headroom invite --person`"
    )]
    Node,
    #[error(
        "the secret of {0} came unencrypted, so others may know it: revoke it (`headroom token revoke {0}`), \
         and use https or `headroom proxy`"
    )]
    Overheard(String),
    #[error(
        "this cluster takes only nodes that it knows: on the allocator's machine, `headroom invite` prints the command to run on this one"
    )]
    NoMember,
    #[error(
        "this cluster lets in only whom it knows: sign in with an invitation of `headroom invite --person NAME`, or \
         use a framework's token (`headroom token create NAME`) over https"
    )]
    Nobody,
}

impl Denied {
    /// Mesos' rules refuse a principal this. An empty name: a caller without one.
    #[must_use]
    pub fn by_rules(name: &str, act: Act, object: Object<'_>) -> Self {
        let object = match object {
            Object::One(name) => format!("{name:?}"),
            Object::All | Object::Some => act.objects().to_owned(),
        };
        Self::ByRules { name: name.to_owned(), act: act.name(), object }
    }
}
