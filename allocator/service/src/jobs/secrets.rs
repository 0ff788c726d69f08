//! The secrets of jobs. A value exists in plain text only in the launch orders that leave for the job's nodes.
//!
//! | what happens | what follows |
//! |---|---|
//! | a secret is deleted or replaced | running tasks keep the old value; the others wait, or get the new one |
//! | the registry is restored with another key | no value can be decrypted, and the jobs wait until it is stored again |
//! | the allocator dies after a launch order | the next one decrypts the value again for the orders that it sends |

use crate::convert::{Wrong, at_most, wrong};
use headroom_allocator_core::access::Access;
use headroom_jobs::job::Summary;
use headroom_proto::{jobs::SECRETS_VARIABLE, v1};
use headroom_server::private_variables::OWN_SECRETS_VARIABLE;
use headroom_tls::{Key, KeyError};
use headroom_types::secrets::{MAX_SECRETS_OF_JOB, SealedSecret, SecretId, check_name};
use std::collections::BTreeMap;
use thiserror::Error;

/// Why a job's tasks cannot get one of its secrets.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum Unavailable {
    #[error("there is no secret {0}; `headroom secret set {0}` stores it")]
    Missing(String),
    #[error(
        "the secret {0} was encrypted with another cluster key than this allocator has; restore that key with \
         `headroom key restore`, or store the secret again with `headroom secret set {0}`"
    )]
    OtherKey(String),
}

/// The names of a job's secrets, each once.
pub(super) fn names_in(job: &v1::Job) -> Result<Vec<String>, Wrong> {
    const FIELD: &str = "framework.job.secrets";
    let mut names = job.secrets.clone();
    names.sort();
    names.dedup();
    at_most(FIELD, names.len(), MAX_SECRETS_OF_JOB)?;
    names.iter().try_for_each(|name| check_name(name)).map_err(|error| wrong(FIELD, error))?;
    Ok(names)
}

/// The submitter's shell may have a variable of a secret's name, whose value must not get into the job's record.
pub fn remove_plain_copies(job: &mut v1::Job) {
    let commands = job.tasks.iter_mut().filter_map(|one| one.task.as_mut()?.command.as_mut());
    for command in commands {
        command.environment.retain(|name, _| !job.secrets.contains(name));
    }
}

/// Ties a value to its owner and name, so that no record can be copied to another key of the registry.
fn context(SecretId { owner, name }: &SecretId) -> String {
    format!("{owner}/{name}")
}

pub fn seal(key: &Key, id: &SecretId, value: &str, now_s: u64) -> Result<SealedSecret, KeyError> {
    Ok(SealedSecret { sealed: key.seal(&context(id), value)?.into(), since_s: now_s })
}

/// The variables that the job's tasks get. `key`: the cluster's.
pub(crate) fn variables(
    job: &Summary,
    access: &Access,
    key: Option<&Key>,
) -> Result<BTreeMap<String, String>, Unavailable> {
    let mut variables = BTreeMap::new();
    for name in &job.secrets {
        let id =
            SecretId { owner: SecretId::owner_of(&job.principal, &job.owner), name: name.clone() };
        let secret = access.secrets.get(&id).ok_or_else(|| Unavailable::Missing(name.clone()))?;
        let value = key.and_then(|key| key.unseal(&context(&id), &secret.sealed));
        variables.insert(name.clone(), value.ok_or_else(|| Unavailable::OtherKey(name.clone()))?);
    }
    if !variables.is_empty() {
        variables.insert(SECRETS_VARIABLE.to_owned(), job.secrets.join(","));
        variables.insert(OWN_SECRETS_VARIABLE.to_owned(), job.secrets.join(","));
    }
    Ok(variables)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_opens_only_for_its_owner_and_with_the_clusters_key() {
        let [key, other_key] = [(); 2].map(|()| Key::new().expect("a key"));
        let id = |owner: &str| SecretId { owner: owner.to_owned(), name: "KEY".to_owned() };
        let sealed = seal(&key, &id("ann"), "value", 0).expect("sealed");
        let mut access = Access::default();
        access.secrets.extend([(id("ann"), sealed.clone()), (id("thief"), sealed)]);
        let open = |principal: &str, key| {
            let job = Summary {
                owner: "ann".to_owned(),
                principal: principal.to_owned(),
                secrets: vec!["KEY".to_owned()],
                ..Summary::default()
            };
            variables(&job, &access, Some(key)).map(|all| all["KEY"].clone())
        };
        assert_eq!(open("ann", &key).as_deref(), Ok("value"));
        assert_eq!(open("", &key), Err(Unavailable::Missing("KEY".to_owned())), "a local user");
        assert_eq!(open("ann", &other_key), Err(Unavailable::OtherKey("KEY".to_owned())));
        assert_eq!(open("thief", &key), Err(Unavailable::OtherKey("KEY".to_owned())));
    }
}
