//! Allocators on separate hosts, which are network namespaces. Each has a link to the ensemble, and
//! another to agents and clients. A test cuts each by itself.

use std::{
    fs::File,
    net::Ipv4Addr,
    os::fd::AsRawFd as _,
    path::PathBuf,
    process::{Command, id},
    thread,
};

use headroom_harness::namespaces::own_network;
use nix::sched::{CloneFlags, setns};

use crate::daemon::wrapped;

/// A link of an allocator's host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// To the ensemble.
    Ensemble,
    /// To agents and clients.
    Agents,
}

impl Link {
    /// The switch of all hosts' links of this kind.
    const fn switch(self) -> &'static str {
        match self {
            Self::Ensemble => "ensemble",
            Self::Agents => "agents",
        }
    }

    /// The address of a host. 0 is the test itself, with ensemble, agents and clients.
    const fn address(self, host: u8) -> Ipv4Addr {
        let network = match self {
            Self::Ensemble => 1,
            Self::Agents => 2,
        };
        Ipv4Addr::new(10, 215, network, host + 1)
    }
}

/// The hosts. Dropping this removes them, when their processes have ended.
#[derive(Debug)]
pub struct Network {
    hosts: Vec<File>,
}

impl Network {
    /// Moves the calling thread, and all that it starts from then on, to a new network with this
    /// many more hosts.
    ///
    /// # Panics
    /// The system refuses it.
    #[must_use]
    pub fn new(hosts: u8) -> Self {
        own_network();
        let network = Self { hosts: (0..hosts).map(|_| new_host()).collect() };
        let configure = |device, address| {
            format!("address add {address}/24 dev {device}\nlink set {device} up\n")
        };
        let links = [Link::Ensemble, Link::Agents];
        let mut lines = String::new();
        for link in links {
            let switch = link.switch();
            lines +=
                &format!("link add {switch} type bridge\n{}", configure(switch, link.address(0)));
            for host in 0..usize::from(hosts) {
                lines += &format!(
                    "link add {} master {switch} up type veth peer name {switch} netns {}\n",
                    port(host, link),
                    network.space(host).display()
                );
            }
        }
        ip_batch(&lines);
        for host in 0..usize::from(hosts) {
            let lines = links.map(|link| configure(link.switch(), network.address(host, link)));
            network.there(host, || ip_batch(&lines.concat()));
        }
        network
    }

    /// The address of a host.
    pub(crate) fn address(&self, host: usize, link: Link) -> Ipv4Addr {
        assert!(host < self.hosts.len(), "there is no host {host}");
        link.address(u8::try_from(host + 1).expect("a few hosts"))
    }

    /// Does `work` on a host. The processes that it starts end with it.
    ///
    /// # Panics
    /// `work` does.
    pub fn there<T: Send>(&self, host: usize, work: impl FnOnce() -> T + Send) -> T {
        let on_host = || {
            self.enter(host);
            work()
        };
        thread::scope(|scope| scope.spawn(on_host).join()).expect("work on a host")
    }

    /// Moves the calling thread to a host.
    pub(crate) fn enter(&self, host: usize) {
        setns(&self.hosts[host], CloneFlags::CLONE_NEWNET).expect("the host's network");
    }

    /// The address of the test's own host, as the others reach it.
    #[must_use]
    pub const fn own_address(link: Link) -> Ipv4Addr {
        link.address(0)
    }

    /// From now on, no packet passes. Neither side gets an error.
    pub fn cut(&self, host: usize, link: Link) {
        ip(&["link", "set", &port(host, link), "nomaster"]);
    }

    /// Limits what reaches a host over a link. `rate`: as tc(8) writes it.
    pub fn limit_rate(&self, host: usize, link: Link, rate: &str) {
        let mut tc = Command::new("tc");
        tc.args(["qdisc", "replace", "dev", &port(host, link), "root", "tbf", "rate", rate]);
        tc.args(["burst", "64kb", "latency", "100ms"]);
        succeed(tc);
    }

    /// Lets a host send TCP packets only to `port` of the others, so that nobody can connect to it.
    pub(crate) fn allow_only_port(&self, host: usize, port: u16) {
        // A minimal Debian lacks /etc/protocols, which has the name of this number.
        let tcp = ["rule", "add", "ipproto", "6", "priority"];
        self.ip_on(
            host,
            &[&tcp[..], &["1", "dport", &port.to_string(), "lookup", "main"]].concat(),
        );
        self.ip_on(host, &[&tcp[..], &["2", "blackhole"]].concat());
    }

    /// Packets pass again.
    pub fn heal(&self, host: usize, link: Link) {
        ip(&["link", "set", &port(host, link), "master", link.switch()]);
    }

    /// The command, run on a host.
    pub(crate) fn on(&self, host: usize, command: &Command) -> Command {
        let mut enter = Command::new("nsenter");
        enter.arg(format!("--net={}", self.space(host).display()));
        wrapped(enter, command)
    }

    fn space(&self, host: usize) -> PathBuf {
        format!("/proc/{}/fd/{}", id(), self.hosts[host].as_raw_fd()).into()
    }

    fn ip_on(&self, host: usize, arguments: &[&str]) {
        let mut command = Command::new("ip");
        succeed(self.on(host, command.args(arguments)));
    }
}

/// The device at the switch's end of a link.
fn port(host: usize, link: Link) -> String {
    format!("{}{host}", link.switch())
}

/// A network namespace without processes.
fn new_host() -> File {
    let made = thread::spawn(|| {
        own_network();
        File::open("/proc/thread-self/ns/net").expect("the namespace")
    });
    made.join().expect("a namespace")
}

fn ip(arguments: &[&str]) {
    let mut command = Command::new("ip");
    command.args(arguments);
    succeed(command);
}

fn ip_batch(lines: &str) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, lines).expect("written");
    ip(&["-batch", &file.path().to_string_lossy()]);
}

fn succeed(mut command: Command) {
    let output = command.output().expect("ip, of Debian's iproute2");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}
