//! An ensemble for allocators without agents.

use std::{path::Path, process::Command};

use nix::sys::signal::Signal;
use tokio::runtime::Runtime;
use zookeeper_client::Client;

use crate::{Done, Started, Workspace, ZooKeeper, program, wait::wait_for};

/// An ensemble, with a place for the files of allocators and commands.
#[derive(Debug)]
pub struct SmallEnsemble {
    pub zookeeper: ZooKeeper,
    pub workspace: Workspace,
    pub runtime: Runtime,
}

impl SmallEnsemble {
    /// Starts it with `count` members. None: ZooKeeper is not installed.
    ///
    /// # Panics
    /// The members do not serve.
    #[must_use]
    pub fn start(count: usize) -> Option<Self> {
        let workspace = Workspace::new();
        let zookeeper = ZooKeeper::start(count, workspace.path())?;
        Some(Self { zookeeper, workspace, runtime: Runtime::new().expect("a runtime") })
    }

    /// The command for an allocator.
    #[must_use]
    pub fn command_in(&self, url: &str, state_dir: &Path) -> Command {
        let mut command = program("headroom allocator");
        command.args(["--listen", "127.0.0.1:0", "--registry", url]);
        command.arg("--state-dir").arg(state_dir);
        command
    }

    fn start_allocator(&self, url: &str) -> Started {
        let command = self.command_in(url, &self.workspace.state());
        Started::new(command, self.workspace.path())
    }

    /// Runs an allocator that is expected to refuse. Returns what it says.
    ///
    /// # Panics
    /// It ends in another way.
    #[must_use]
    pub fn refused(&self, url: &str) -> String {
        let done = self.start_allocator(url).done();
        assert_eq!(done.code, 1, "{done:?}");
        done.err
    }

    /// Runs an allocator until it leads. Returns it, and its address.
    ///
    /// # Panics
    /// It does not lead.
    #[must_use]
    pub fn start_leader(&self, url: &str) -> (Started, String) {
        let leader = self.start_allocator(url);
        let address = wait_for("it leads", || {
            let log = leader.err();
            let (_, rest) = log.split_once("listening")?.1.split_once("address=")?;
            Some(rest.split([' ', '\u{1b}', '\n']).next()?.to_owned())
        });
        (leader, address)
    }

    /// Runs an allocator until it leads, and ends it.
    ///
    /// # Panics
    /// It does not lead, or fails.
    pub fn lead(&self, url: &str) {
        Self::end(self.start_leader(url).0);
    }

    /// Ends an allocator as an operator does.
    ///
    /// # Panics
    /// It fails.
    pub fn end(allocator: Started) {
        allocator.signal(Signal::SIGTERM);
        assert_eq!(allocator.done().code, 0);
    }

    /// Runs `headroom`.
    #[must_use]
    pub fn headroom(&self, line: &[&str]) -> Done {
        let mut command = program("headroom");
        command.args(line).current_dir(self.workspace.path());
        Started::new(command, self.workspace.path()).done()
    }

    /// A client of the ensemble whose paths begin with `path`.
    ///
    /// # Panics
    /// The ensemble does not answer.
    #[must_use]
    pub fn client(&self, path: &str) -> Client {
        let members = self.zookeeper.url(path).replace("zk://", "");
        self.runtime.block_on(Client::connect(&members)).expect("a session")
    }
}
