//! The variables that a job or step inherits: `--export`.

use crate::spec::Bytes;
use headroom_proto::jobs::SECRETS_VARIABLE;
use headroom_server::private_variables::is_own_secret;
use std::{collections::BTreeMap, env, ffi::OsString};

pub(crate) type Environment = BTreeMap<OsString, OsString>;

/// The beginnings of variables that describe the job or task in which `sbatch` was called.
const OF_PARENT_JOB: [&str; 32] = [
    headroom_server::subcontainer::SOCKET_VARIABLE,
    "HEADROOM_GPU_",
    "HEADROOM_HIDDEN_PATHS",
    "HEADROOM_JOB",
    "HEADROOM_READABLE_PATHS",
    "HEADROOM_WRITABLE_PATHS",
    "HEADROOM_SLURM_DIR",
    "HEADROOM_SLURM_STEP",
    "MESOS_",
    "PMI_",
    "SLURMD_",
    "SLURM_ARRAY_",
    "SLURM_CPUS_",
    "SLURM_DISTRIBUTION",
    "SLURM_GPUS",
    "SLURM_GTIDS",
    "SLURM_JOB",
    "SLURM_LOCALID",
    "SLURM_MEM_",
    "SLURM_NNODES",
    "SLURM_NODE",
    "SLURM_NPROCS",
    "SLURM_NTASKS",
    "SLURM_PROCID",
    "SLURM_RESTART_COUNT",
    "SLURM_STEP",
    "SLURM_SUBMIT_",
    "SLURM_TASK",
    "CUDA_MPS_ACTIVE_",
    "CUDA_MPS_PINNED_",
    "CUDA_VISIBLE_DEVICES",
    "NVIDIA_VISIBLE_DEVICES",
];

/// Whether `--export` passes all variables on.
pub(crate) fn exports_all(export: &str) -> bool {
    export.is_empty() || export.split(',').any(|part| part.eq_ignore_ascii_case("ALL"))
}

/// `ALL`, `NONE`, or a list of `NAME` and `NAME=VALUE`, perhaps with `ALL`.
pub(crate) fn export(export: &str, own: &Environment) -> Environment {
    let is_ours = |name: &OsString| {
        ["SLURM", "HEADROOM_"].iter().any(|it| name.as_encoded_bytes().starts_with(it.as_bytes()))
    };
    let mut exported = own.clone();
    exported.retain(|name, _| exports_all(export) || is_ours(name));
    let mut quote = None;
    let parts = export.split(|letter| {
        quote = if quote == Some(letter) {
            None
        } else {
            quote.or(Some(letter).filter(|it| "'\"".contains(*it)))
        };
        letter == ',' && quote.is_none()
    });
    for part in parts {
        let unquoted = |value: &str| {
            let inner =
                ['"', '\''].into_iter().find_map(|it| value.strip_prefix(it)?.strip_suffix(it));
            OsString::from(inner.unwrap_or(value))
        };
        match part.split_once('=') {
            Some((name, value)) => _ = exported.insert(name.into(), unquoted(value)),
            None => exported
                .extend(own.get(&OsString::from(part)).map(|value| (part.into(), value.clone()))),
        }
    }
    exported
}

fn without_parent_job(mut own: Environment) -> Environment {
    own.retain(|name, _| {
        !OF_PARENT_JOB.iter().any(|it| name.as_encoded_bytes().starts_with(it.as_bytes()))
    });
    own
}

/// The secrets of the job that this process submits, or runs in.
pub(crate) fn secret_names() -> Vec<String> {
    let list = env::var(SECRETS_VARIABLE).unwrap_or_default();
    list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// What `--export` passes on of this process's variables. Each node gets the values of secrets from the allocator.
pub(crate) fn export_own(list: &str) -> Environment {
    let mut exported = export(list, &without_parent_job(env::vars_os().collect()));
    let passed_on = secret_names();
    let is_secret = |name: &str| is_own_secret(name) || passed_on.iter().any(|it| it == name);
    exported.retain(|name, _| !name.to_str().is_some_and(is_secret));
    exported
}

pub(crate) fn to_bytes<T: FromIterator<(Bytes, Bytes)>>(environment: &Environment) -> T {
    environment.iter().map(|(name, value)| (Bytes::of(name), Bytes::of(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_exports_only_what_it_names() {
        let own: Environment =
            [("A", "1"), ("B", "2"), ("SLURM_X", "3")].map(|(a, b)| (a.into(), b.into())).into();
        let exported = |list| {
            let pairs = export(list, &own)
                .into_iter()
                .map(|(a, b)| format!("{}={}", a.display(), b.display()));
            pairs.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(exported("NONE"), "SLURM_X=3");
        assert_eq!(exported("A,C='x,y',D"), "A=1 C=x,y SLURM_X=3");
        assert_eq!(exported("all,B=4"), "A=1 B=4 SLURM_X=3");
    }
}
