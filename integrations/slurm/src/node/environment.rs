//! The variables of a job's script and steps that are known only on its nodes.

use super::job_dir::{self, Allocation, JobDir};
use crate::{environment::Environment, error::Error, spec::Bytes};
use headroom_proto::{
    images::IMAGE_VARIABLES,
    jobs::{JOB_ADDRESS_VARIABLE, RESTARTS_VARIABLE},
};
use nix::{
    sys::stat::{Mode, umask},
    unistd::{AccessFlags, Gid, Uid, User, access},
};
use std::{
    collections::BTreeMap,
    env,
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
    process::Stdio,
    time::Duration,
};
use tokio::{process::Command, time::timeout};

const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The beginnings of the agent's variables that the script needs too.
const OF_THE_NODE: [&str; 9] = [
    headroom_server::subcontainer::SOCKET_VARIABLE,
    "CUDA_",
    "HEADROOM_JOB",
    "HEADROOM_HIDDEN_PATHS",
    "HEADROOM_READABLE_PATHS",
    "HEADROOM_WRITABLE_PATHS",
    headroom_proto::jobs::SECRETS_VARIABLE,
    "NVIDIA_",
    "HEADROOM_GPU_",
];

/// Gives a command the variables, the umask and the directory of the job's script. `inherited`: the submitter's variables.
/// Returns whether the node lacks the submitter's home.
pub(super) async fn prepare(
    command: &mut Command,
    inherited: &BTreeMap<Bytes, Bytes>,
    allocation: &Allocation,
    dir: &JobDir,
) -> Result<bool, Error> {
    let spec = &allocation.spec;
    let mut environment =
        if spec.is_login { login_environment().await } else { Environment::new() };
    environment.extend(inherited.iter().map(|(name, value)| (name.get(), value.get())));
    let lacks_home = replace_unusable_paths(&mut environment);
    if let Some(mask) = spec.umask {
        umask(Mode::from_bits_truncate(mask));
    }
    command.env_clear().envs(complete(environment, allocation, dir));
    env::set_current_dir(&spec.directory)
        .map_err(Error::io(format!("cannot work in {}", spec.directory)))?;
    if !spec.image_directory.is_empty() {
        command.current_dir(&spec.image_directory);
    }
    Ok(lacks_home)
}

/// What the user's profile sets on this node, as far as that works.
async fn login_environment() -> Environment {
    let Ok(Some(user)) = User::from_uid(Uid::effective()) else { return Environment::new() };
    let name = OsString::from(&user.name);
    let basics = [
        ("HOME", user.dir.into()),
        ("SHELL", user.shell.clone().into()),
        ("USER", name.clone()),
        ("LOGNAME", name),
    ];
    let mut environment: Environment = basics.map(|(name, value)| (name.into(), value)).into();
    environment.extend(env::var_os("PATH").map(|path| ("PATH".into(), path)));
    let mut shell = Command::new(user.shell);
    // The first NUL ends what the profile prints.
    shell
        .args(["-l", "-c", "printf '\\0'; env -0"])
        .env_clear()
        .envs(&environment)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    if let Ok(Ok(output)) = timeout(LOGIN_TIMEOUT, shell.output()).await {
        let pairs = output.stdout.split(|byte| *byte == 0).skip(1).filter_map(|pair| {
            let (name, value) = pair.split_at(pair.iter().position(|byte| *byte == b'=')?);
            Some((OsStr::from_bytes(name).to_owned(), OsStr::from_bytes(&value[1..]).to_owned()))
        });
        environment.extend(pairs);
    }
    environment
}

/// Replaces what only the submitter's machine has. Returns whether that includes the home.
pub(super) fn replace_unusable_paths(environment: &mut Environment) -> bool {
    let lacks = |name: &str, mode| {
        environment.get(OsStr::new(name)).is_none_or(|path| access(&**path, mode).is_err())
    };
    let [lacks_home, lacks_tmp] = ["HOME", "TMPDIR"].map(|name| lacks(name, AccessFlags::W_OK));
    let lacks_credential =
        ["HEADROOM_CREDENTIAL", "HEADROOM_CA"].iter().any(|name| lacks(name, AccessFlags::R_OK));
    if lacks_credential && env::var_os(JOB_ADDRESS_VARIABLE).is_some() {
        environment.retain(|name, _| {
            !["HEADROOM_ADDRESS", "HEADROOM_CREDENTIAL"].iter().any(|it| name == it)
        });
    }
    environment.extend(lacks_tmp.then(|| ("TMPDIR".into(), "/tmp".into())));
    environment
        .extend(env::var_os("HOME").filter(|_| lacks_home).map(|sandbox| ("HOME".into(), sandbox)));
    lacks_home
}

pub(super) fn is_of_node(name: &OsStr) -> bool {
    OF_THE_NODE.iter().any(|it| name.as_bytes().starts_with(it.as_bytes()))
        || crate::environment::secret_names().iter().any(|secret| name == secret.as_str())
}

/// Sets the variables that differ between the job's nodes.
pub(super) fn localize(environment: &mut Environment, allocation: &Allocation, dir: &JobDir) {
    environment.extend(env::vars_os().filter(|(name, _)| is_of_node(name)));
    let path =
        environment.remove(OsStr::new("PATH")).or_else(|| env::var_os("PATH")).unwrap_or_default();
    // The job that has submitted this one has added its own.
    let path = env::split_paths(&path).filter(|it| !it.ends_with(job_dir::BIN));
    environment.extend(
        env::join_paths([dir.0.join(job_dir::BIN)].into_iter().chain(path))
            .map(|path| ("PATH".into(), path)),
    );
    environment.insert(job_dir::VARIABLE.into(), dir.0.clone().into());
    environment.extend(
        ["SLURMD_NODENAME", "HOSTNAME"].map(|name| (name.into(), allocation.node.clone().into())),
    );
    let size = allocation.spec.summary.sizes().nth(allocation.position).unwrap_or_default();
    for (name, count) in [("SLURM_CPUS_ON_NODE", size.cpus), ("SLURM_GPUS_ON_NODE", size.gpus)] {
        environment.entry(name.into()).and_modify(|value| *value = count.to_string().into());
    }
}

/// Adds the variables of this start.
fn complete(mut environment: Environment, allocation: &Allocation, dir: &JobDir) -> Environment {
    let Allocation { number, index, nodes, user, spec, .. } = allocation;
    // As with Pyxis, the image's PATH and its other variables win over the submitter's.
    let of_image = env::var(IMAGE_VARIABLES).unwrap_or_default();
    let of_image =
        of_image.split(',').filter(|name| !spec.kept_variables.iter().any(|it| it == name));
    environment.extend(of_image.filter_map(|name| Some((name.into(), env::var_os(name)?))));
    localize(&mut environment, allocation, dir);
    let mut set = |names: &[&str], value: &dyn ToString| {
        environment.extend(names.iter().map(|name| (name.into(), value.to_string().into())));
    };
    set(&["SLURM_JOB_ID", "SLURM_JOBID"], &allocation.raw_id());
    set(&["SLURM_JOB_NAME"], &spec.summary.name);
    set(&["SLURM_JOB_PARTITION"], &spec.summary.partition());
    set(&["SLURM_JOB_USER"], user);
    set(&["SLURM_JOB_UID"], &Uid::effective());
    set(&["SLURM_JOB_NODELIST", "SLURM_NODELIST"], &nodes.join(","));
    set(&["SLURM_JOB_GID"], &Gid::effective());
    set(&["ENVIRONMENT"], &"BATCH");
    set(&["SLURM_JOB_NUM_NODES", "SLURM_NNODES"], &nodes.len());
    set(&["SLURM_PROCID", "SLURM_LOCALID", "SLURM_NODEID", "SLURM_GTIDS"], &0);
    set(
        &["PWD"],
        if spec.image_directory.is_empty() { &spec.directory } else { &spec.image_directory },
    );
    if let Some(index) = index {
        set(&["SLURM_ARRAY_JOB_ID"], number);
        set(&["SLURM_ARRAY_TASK_ID"], index);
    }
    if let Some(count) = env::var(RESTARTS_VARIABLE).ok().filter(|count| count != "0") {
        set(&["SLURM_RESTART_COUNT"], &count);
    }
    environment
}
