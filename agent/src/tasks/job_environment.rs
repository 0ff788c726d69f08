//! The variables that the processes of a job get (docs/reference/task-environment.md).

use headroom_agent_runtime::containers::{ContainerSpec, local_proof};
use headroom_client::discovery::Allocators;
use headroom_proto::jobs::{JOB_ADDRESS_VARIABLE, JOB_TOKEN_VARIABLE, JOB_VARIABLE};
use headroom_server::users;
use nix::unistd::geteuid;

/// `secret`: as in `JobContext`.
pub(super) fn add(spec: &mut ContainerSpec, secret: &str, allocators: &Allocators) {
    // A Docker container has an environment of its own.
    let Some(job) = spec.job.as_ref().filter(|_| spec.docker.is_none()) else { return };
    let env = &mut spec.env;
    // These replace what it has inherited from a job that has submitted it.
    env.insert(JOB_VARIABLE.to_owned(), job.number.to_string());
    env.insert(JOB_ADDRESS_VARIABLE.to_owned(), allocators.to_string());
    env.insert("HEADROOM_TASK_CPUS".to_owned(), spec.request_cpus.to_string());
    env.remove(JOB_TOKEN_VARIABLE);
    if let Some(trust) = allocators.trust().filter(|_| !secret.is_empty()) {
        env.insert(JOB_TOKEN_VARIABLE.to_owned(), format!("{}.{secret}", trust.cluster()));
    }
    // `--here` brings the environment of its own machine, and may use all CPUs that are lent.
    if env.contains_key(local_proof::VARIABLE) {
        return;
    }
    let user = spec.user.clone().unwrap_or_else(|| users::name_of(geteuid().as_raw()));
    let threads = spec.limit_cpus.unwrap_or(spec.request_cpus).ceil().max(1.0).to_string();
    for name in ["USER", "LOGNAME"] {
        env.entry(name.to_owned()).or_insert_with(|| user.clone());
    }
    spec.set_default("LANG", "C.UTF-8");
    spec.set_default("PYTHONUNBUFFERED", "1");
    spec.set_default("OMP_NUM_THREADS", threads);
}
