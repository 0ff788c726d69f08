//! What a rank of a gang has beside its command: its hosts and hostfile, and a helper for MPI.

use super::Watch;
use crate::{
    containers::user::TaskUser,
    outputs::Outputs,
    supervisor::{
        hosts,
        plan::Plan,
        pmi::{Aborts, Helper},
    },
};
use headroom_agent_core::exit::Outcome;
use headroom_agent_fetcher::safe_create;
use headroom_linux::log_line;
use nix::sys::signal::{Signal, kill};
use std::{
    fs::Permissions,
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    time::Instant,
};

const HOSTFILE: &str = "hostfile";
/// The user of an image may be another one.
const READABLE: u32 = 0o644;

impl Watch {
    /// Most gangs are no MPI programs, so the task runs also without its helper.
    pub(super) fn open_pmi_port(&mut self, outputs: &Outputs) {
        match Helper::listen(&mut self.launch.spec) {
            Ok(helper) => self.pmi = helper,
            Err(reason) => {
                let mut output =
                    if self.launch.spec.one_output { &outputs.stdout } else { &outputs.stderr };
                let _ = output.write_all(format!("headroom: {reason}\n").as_bytes());
            }
        }
    }

    /// Call this after the main process is forked, which has to be the first child but for init.
    pub(super) fn start_pmi_helper(&mut self) {
        let (Some(helper), Some(pipes)) = (self.pmi.take(), &self.pipes) else { return };
        let start = || {
            let failure = pipes.writers()[1].try_clone_to_owned()?;
            let plan =
                Plan::new(&self.launch, self.user.clone(), &self.members, pipes.writers(), failure);
            let mut plan = plan.map_err(io::Error::other)?;
            // Docker makes cgroups below the task's, which then cannot hold a process.
            if self.launch.spec.docker.is_some() {
                plan.join_files.clear();
            }
            helper.start(&plan)
        };
        match start() {
            Ok((pid, aborts)) => (self.pmi_process, self.aborts) = (Some(pid), Some(aborts)),
            Err(error) => log_line!("cannot start the helper for PMI: {error}"),
        }
    }

    /// Rank 0 may succeed while the others still need its server.
    pub(super) fn release_pmi_server(&mut self) {
        let is_server = self.launch.spec.job.as_ref().is_some_and(|job| job.pmi.is_some());
        let has_succeeded = self.outcome == Some(Outcome::Exited(0)) && !self.ending.is_requested();
        match self.aborts.as_ref().filter(|_| is_server && has_succeeded) {
            Some(server) if self.serving_until.is_none() => {
                server.release();
                self.serving_until = Some(Instant::now() + Aborts::FINALIZE_TIMEOUT);
            }
            Some(_) if self.serving_until > Some(Instant::now()) => {}
            _ => self.serving_until = None,
        }
    }

    /// Otherwise it would count as a process that is left in the grace period.
    pub(super) fn kill_pmi_helper(&mut self) {
        if let Some(pid) = self.pmi_process.take() {
            let _ = kill(pid, Signal::SIGKILL);
        }
    }

    /// Docker writes its containers' own.
    pub(super) fn write_hosts(&mut self) -> io::Result<()> {
        let spec = &mut self.launch.spec;
        if let Some(job) = spec.job.as_ref().filter(|job| !job.hosts.is_empty())
            && spec.docker.is_none()
            && let Some(file) = hosts::write(&self.dir, &job.hosts)?
        {
            spec.replaced_files.insert(hosts::OF_NODE, file);
        }
        Ok(())
    }

    /// Replaces a fetched file of that name.
    pub(super) fn write_hostfile(&self) -> io::Result<()> {
        let job = self.launch.spec.job.as_ref();
        let Some(job) = job.filter(|job| !job.hostfile.is_empty()) else { return Ok(()) };
        let sandbox = &self.launch.sandbox;
        TaskUser::with_file_access(self.user.as_ref(), || {
            let mut file = safe_create::create(sandbox, &sandbox.join(HOSTFILE))?;
            file.set_permissions(Permissions::from_mode(READABLE))?;
            file.write_all(job.hostfile.as_bytes())
        })
    }
}
