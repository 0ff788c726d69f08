//! A closed cluster, and another machine in its network, where frameworks run.

use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    Link, Network,
    cluster::{Cluster, Settings},
    command::{Done, Started},
    daemon::program,
    wait::wait_until,
};

/// The frameworks' machine.
const THERE: usize = 0;
/// Where a proxy listens, and old clients look for their master.
pub const MASTER: &str = "127.0.0.1:5050";
/// The token's name. Toil insists on this principal, and the others name none.
const NAME: &str = "toil";

/// A closed cluster of one node, and a machine beside it that has a framework's token.
#[derive(Debug)]
pub struct Abroad {
    // The daemons end before their network.
    pub cluster: Cluster,
    network: Network,
    /// The file with the token.
    pub credential: PathBuf,
    /// The file with the cluster's certificate.
    pub authority: PathBuf,
}

impl Abroad {
    /// `rights`: what the token may do, besides running tasks of all users in all roles.
    #[must_use]
    pub fn start(settings: &Settings, rights: &[&str]) -> Self {
        let network = Network::new(1);
        let cluster = Cluster::up(&reachable(settings));
        let save = |name: &str, line: &[&str]| {
            let done = cluster.headroom(line);
            assert_eq!(done.code, 0, "{done:?}");
            cluster.workspace.write(name, &done.out)
        };
        let token = ["token", "create", NAME, "--role", "*", "--user", "*"];
        let credential = save("token.json", &[&token, rights].concat());
        let authority = save("cluster.pem", &["ca"]);
        Self { cluster, network, credential, authority }
    }

    /// Starts the cluster again after its daemons have ended.
    pub fn restart(&mut self, settings: &Settings) {
        self.cluster.restart_up(&reachable(settings));
    }

    /// The other machine's address.
    #[must_use]
    pub fn own_address(&self) -> Ipv4Addr {
        self.network.address(THERE, Link::Agents)
    }

    /// Starts a program on the other machine, in this directory.
    #[must_use]
    pub fn start_there(&self, command: &Command, dir: &Path) -> Started {
        let mut there = self.network.on(THERE, command);
        there.current_dir(dir);
        Started::new(there, self.cluster.workspace.path())
    }

    /// Does `work` on the other machine.
    pub fn there<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        self.network.there(THERE, work)
    }

    /// Gives a program the variables that sign it in.
    pub fn sign_in(&self, command: &mut Command) {
        command.env("HEADROOM_CREDENTIAL", &self.credential);
        command.env("HEADROOM_CA", &self.authority);
    }

    /// Runs `headroom` on the other machine, signed in by the token.
    #[must_use]
    pub fn headroom(&self, line: &[&str]) -> Done {
        self.start_headroom(line).done()
    }

    fn start_headroom(&self, line: &[&str]) -> Started {
        let mut command = program("headroom");
        command.args(["--address", self.cluster.address()]).args(line);
        self.sign_in(&mut command);
        self.start_there(&command, self.cluster.workspace.path())
    }

    /// Starts `headroom proxy` on the other machine, with the token.
    #[must_use]
    pub fn proxy(&self) -> Started {
        let (mut command, path) = (program("headroom"), |path: &Path| path.display().to_string());
        command.args(["--address", self.cluster.address(), "proxy", "--listen", MASTER]);
        command.args(["--credential", &path(&self.credential), "--ca", &path(&self.authority)]);
        let mut proxy = self.start_there(&command, self.cluster.workspace.path());
        wait_until("the proxy listens", || {
            assert!(!proxy.has_ended(), "{}", proxy.err());
            proxy.out().contains(MASTER)
        });
        proxy
    }

    /// The log of the allocator and the agent.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.cluster.workspace.path().join("up.log")).unwrap_or_default()
    }
}

/// The same settings, at the address that the other machine reaches.
fn reachable(settings: &Settings) -> Settings {
    let listen = format!("{}:5050", Network::own_address(Link::Agents));
    Settings { listen, ..settings.clone() }
}
