//! Uploaders, pullers and relays are processes, so that each can be in a cgroup where the guard limits it like a task. A
//! helper reads one line of JSON from standard input, and exits when the agent closes that pipe.

use crate::meter::{self, Metered, Workload};
use headroom_agent_cgroups::{Class, ContainerCgroup, Tree, enter_lowest_priority};
use headroom_agent_runtime::network::NetworkFilter;
use headroom_types::resources::Amounts;
use nix::sys::signal::{Signal, raise};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    fs, io,
    os::fd::{AsFd as _, OwnedFd},
    process::Stdio,
    sync::atomic::{AtomicU64, Ordering},
    thread,
};
use tokio::{
    io::AsyncWriteExt as _,
    process::{Child, ChildStdin, Command},
    sync::mpsc,
    task::spawn_blocking,
};
use tracing::warn;

/// It also bounds the page cache that a helper takes from others.
const MEMORY_LIMIT_BYTES: u64 = 256 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Helper {
    Uploader,
    Puller,
    Relay,
}

impl Helper {
    const ALL: [Self; 3] = [Self::Uploader, Self::Puller, Self::Relay];

    /// The IDs of its cgroups begin with it too.
    const fn subcommand(self) -> &'static str {
        match self {
            Self::Uploader => "uploader",
            Self::Puller => "puller",
            Self::Relay => "store-relay",
        }
    }

    pub(super) fn is_this_process(self) -> bool {
        std::env::args_os().nth(1).is_some_and(|word| word == self.subcommand())
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Helpers {
    pub(crate) tree: Option<Tree>,
    pub(crate) meter: mpsc::Sender<meter::Message>,
    pub(crate) network: Option<NetworkFilter>,
}

/// When this is dropped, the helper exits and its cgroup is cleared.
pub(super) struct Running<'a> {
    stdin: ChildStdin,
    cgroup: Option<ContainerCgroup>,
    /// The meter's handle, if that knows the helper.
    metered: Option<(&'a mpsc::Sender<meter::Message>, u64)>,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.metered.inspect(|(meter, handle)| _ = meter.try_send(meter::Message::Remove(*handle)));
        if let Some(cgroup) = self.cgroup.take() {
            spawn_blocking(move || cgroup.clear().inspect_err(|error| warn!("{error}")));
        }
    }
}

/// Kills all helpers, and removes their cgroups.
pub(crate) fn clear_all(tree: &Tree) {
    let is_helper = |id: &&String| Helper::ALL.iter().any(|it| id.starts_with(it.subcommand()));
    for class in Class::ALL {
        for id in tree.ids(class).unwrap_or_default().iter().filter(is_helper) {
            let _ = tree.open_existing(class, id).and_then(|cgroup| cgroup.clear());
        }
    }
}

impl Helpers {
    /// `partner`: a socket to another helper, which [`partner`] returns there.
    pub(super) async fn start(
        &self,
        helper: Helper,
        class: Class,
        order: &impl Serialize,
        partner: Option<OwnedFd>,
    ) -> io::Result<(Child, Running<'_>)> {
        /// The handles of tasks count upwards.
        static NEXT_HANDLE: AtomicU64 = AtomicU64::new(u64::MAX);
        let subcommand = helper.subcommand();
        let workload = if helper == Helper::Uploader { Workload::Upload } else { Workload::Pull };
        // The same program, though its file was replaced since.
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0(format!("headroom-{subcommand}"))
            .arg(subcommand)
            .current_dir("/")
            .kill_on_drop(true);
        command.stderr(partner.map_or_else(Stdio::piped, Stdio::from));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        // The other helper notices the exit of this one only if the agent has no copy of the socket.
        drop(command);
        let (pid, stdin) = child.id().zip(child.stdin.take()).ok_or(io::ErrorKind::BrokenPipe)?;
        let name = format!("{subcommand}-{}", uuid::Uuid::new_v4());
        let cgroup = self
            .tree
            .as_ref()
            .map(|tree| tree.container(class, &name))
            .transpose()
            .map_err(io::Error::other)?;
        let mut running = Running { stdin, cgroup: cgroup.clone(), metered: None };
        if let Some(cgroup) = cgroup {
            // A node may lack these controllers.
            let _ = (cgroup.set_memory_limit(MEMORY_LIMIT_BYTES), cgroup.set_cpu_weight(1.0));
            // A user chooses where a puller connects to.
            if helper == Helper::Puller
                && let Some(filter) = &self.network
            {
                filter.attach(&cgroup).map_err(io::Error::other)?;
            }
            cgroup.procs_files().iter().try_for_each(|file| fs::write(file, pid.to_string()))?;
            if class == Class::Revocable {
                cgroup.force_idle_io_class();
                let handle = NEXT_HANDLE.fetch_sub(1, Ordering::Relaxed);
                let metered = Metered {
                    weight_cpus: 1.0,
                    ran: None,
                    handle,
                    class,
                    cgroup: Some(cgroup),
                    name,
                    request: Amounts::ZERO,
                    workload,
                };
                let sent = self.meter.try_send(meter::Message::Add(Box::new(metered)));
                sent.map_err(|_| io::Error::other("the meter is overloaded"))?;
                running.metered = Some((&self.meter, handle));
            }
        }
        running
            .stdin
            .write_all((serde_json::to_string(&(class, order))? + "\n").as_bytes())
            .await?;
        Ok((child, running))
    }
}

/// A helper's first step. It also takes the priorities of its class.
pub(super) fn read_order<T: DeserializeOwned>() -> io::Result<T> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let (class, order): (Class, T) = serde_json::from_str(&line)?;
    let _ = fs::write("/proc/self/oom_score_adj", class.oom_score().to_string());
    if class == Class::Revocable {
        enter_lowest_priority();
    }
    Ok(order)
}

/// The socket has the place of standard error, which nobody would read.
pub(super) fn partner() -> io::Result<OwnedFd> {
    io::stderr().as_fd().try_clone_to_owned()
}

pub(super) fn exit_with_agent(clean_up: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let wait = || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        clean_up();
        raise(Signal::SIGKILL)
    };
    thread::Builder::new().spawn(wait).map(drop)
}
