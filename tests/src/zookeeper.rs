//! A ZooKeeper ensemble of the test's own, from Debian's package. `HEADROOM_TEST_ZOOKEEPER` may name a
//! directory with the jars of another version.

use headroom_test_support::{ZOOKEEPER_JAR, needs};
use std::{
    env,
    ffi::OsString,
    fs,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use nix::sys::signal::Signal;

use crate::{daemon::Daemon, older_zookeeper, ports::free_port, slow_link, wait::wait_until};

const JARS: &str = "HEADROOM_TEST_ZOOKEEPER";
/// The ensemble notices the end of a session up to a tick late.
const TICK_MS: u32 = 200;

/// Servers on ports of one address.
#[derive(Debug)]
pub struct ZooKeeper {
    members: Vec<Member>,
    /// Whether a confirmed write is on the disks. Otherwise the kernel has it, which is enough where
    /// only processes die: a slow disk would cost sessions.
    is_durable: bool,
}

#[derive(Debug)]
struct Member {
    dir: PathBuf,
    /// For clients.
    address: SocketAddr,
    server: Option<Daemon>,
}

impl ZooKeeper {
    /// Whether ZooKeeper can run here. If not, prints the reason.
    #[must_use]
    pub fn is_installed() -> bool {
        needs!(Java);
        if env::var_os(JARS).is_none() {
            needs!(ZooKeeper);
        }
        true
    }

    /// Starts `count` members, which keep their data in `dir`. None: ZooKeeper is not installed.
    ///
    /// # Panics
    /// They do not serve.
    #[must_use]
    pub fn start(count: usize, dir: &Path) -> Option<Self> {
        Self::start_on(Ipv4Addr::LOCALHOST, count, dir, false)
    }

    /// As [`Self::start`], for measurements: confirmed writes are on the disks.
    #[must_use]
    pub fn start_durable(count: usize, dir: &Path) -> Option<Self> {
        Self::start_on(Ipv4Addr::LOCALHOST, count, dir, true)
    }

    /// As [`Self::start`]. Clients reach the members at `host`.
    pub(crate) fn start_on(
        host: Ipv4Addr,
        count: usize,
        dir: &Path,
        is_durable: bool,
    ) -> Option<Self> {
        if !Self::is_installed() {
            return None;
        }
        let ports: Vec<_> = (0..count * 3).map(|_| free_port()).collect();
        let peers = ports.chunks(3).enumerate().map(|(number, ports)| {
            format!("server.{}=127.0.0.1:{}:{}\n", number + 1, ports[1], ports[2])
        });
        // A single server has no peers.
        let peers: String = if count > 1 { peers.collect() } else { String::new() };
        let member = |(number, ports): (usize, &[u16])| {
            let dir = dir.join(format!("zookeeper-{}", number + 1));
            let (path, port) = (dir.display(), ports[0]);
            fs::create_dir_all(&dir).expect("a directory");
            fs::write(dir.join("myid"), format!("{}\n", number + 1)).expect("an id");
            let config = format!(
                "tickTime={TICK_MS}\ninitLimit=50\nsyncLimit=10\nmaxSessionTimeout=60000\n\
                 maxClientCnxns=0\ndataDir={path}\nclientPort={port}\nclientPortAddress={host}\n\
                 admin.enableServer=false\n4lw.commands.whitelist=srvr\n{peers}"
            );
            fs::write(dir.join("zoo.cfg"), config).expect("a configuration");
            Member { dir, address: (host, port).into(), server: None }
        };
        let members = ports.chunks(3).enumerate().map(member).collect();
        let mut ensemble = Self { members, is_durable };
        (0..count).for_each(|member| ensemble.start_member(member));
        ensemble.wait_until_it_serves();
        Some(ensemble)
    }

    /// The URL of a cluster's path.
    #[must_use]
    pub fn url(&self, path: &str) -> String {
        let members = self.members.iter().map(|member| member.address.to_string());
        format!("zk://{}/{path}", members.collect::<Vec<_>>().join(","))
    }

    /// From now on, clients that ask for the URL reach the members through links with this delay in
    /// each direction.
    pub fn slow_down(&mut self, delay: Duration) {
        for member in &mut self.members {
            member.address = slow_link::open(member.address, delay);
        }
    }

    /// From now on, clients that ask for the URL reach members that lack the requests of this number.
    pub fn lack(&mut self, kind: i32) {
        for member in &mut self.members {
            member.address = older_zookeeper::open(member.address, kind);
        }
    }

    /// Restarts all members with this line in their settings.
    pub fn restart_with(&mut self, line: &str) {
        for member in 0..self.members.len() {
            self.kill_member(member);
            let path = self.members[member].dir.join("zoo.cfg");
            let settings = fs::read_to_string(&path).expect("settings");
            fs::write(path, format!("{settings}{line}\n")).expect("settings");
        }
        (0..self.members.len()).for_each(|member| self.start_member(member));
        self.wait_until_it_serves();
    }

    /// Starts a member, or starts it again with its data.
    pub fn start_member(&mut self, member: usize) {
        let Member { dir, server, .. } = &mut self.members[member];
        let mut java = Command::new("java");
        // Most of its time is the start, which this shortens.
        java.args([
            "-XX:+UnlockDiagnosticVMOptions",
            "-XX:-BytecodeVerificationRemote",
            "-XX:-UsePerfData",
        ]);
        java.args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]);
        java.arg(classes());
        java.arg(format!("-Dzookeeper.forceSync={}", if self.is_durable { "yes" } else { "no" }));
        java.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain").arg(dir.join("zoo.cfg"));
        *server = Some(Daemon::start(java, &dir.join("log")));
    }

    /// Kills a member.
    pub fn kill_member(&mut self, member: usize) {
        self.members[member].server.take().expect("it runs").kill();
    }

    /// Kills all members, deletes their data and starts them again.
    pub fn lose_everything(&mut self) {
        for member in 0..self.members.len() {
            self.kill_member(member);
            let data = self.members[member].dir.join("version-2");
            fs::remove_dir_all(data).expect("data");
        }
        (0..self.members.len()).for_each(|member| self.start_member(member));
        self.wait_until_it_serves();
    }

    /// Stops or continues a member, which keeps its connections.
    pub fn signal_member(&self, member: usize, signal: Signal) {
        self.members[member].server.as_ref().expect("it runs").signal(signal);
    }

    /// The member that leads the ensemble, or the single one.
    ///
    /// # Panics
    /// None leads.
    #[must_use]
    pub fn leading_member(&self) -> usize {
        let mode = |member: &Member| member.mode().filter(|mode| mode != "follower");
        self.members.iter().position(|member| mode(member).is_some()).expect("a leader")
    }

    /// The number of the newest write that the first member knows. Opening and closing a session is
    /// one, too.
    ///
    /// # Panics
    /// The member does not answer.
    #[must_use]
    pub fn newest_write(&self) -> u64 {
        let reported = self.members[0].status("Zxid: 0x").expect("a number");
        u64::from_str_radix(&reported, 16).expect("a number")
    }

    /// Waits until each running member serves.
    pub fn wait_until_it_serves(&self) {
        let mut running = self.members.iter().filter(|member| member.server.is_some());
        wait_until("ZooKeeper serves", || running.clone().all(|member| member.mode().is_some()));
        assert!(running.next().is_some());
    }
}

/// The class path of the servers.
fn classes() -> OsString {
    env::var_os(JARS).map_or_else(|| ZOOKEEPER_JAR.into(), |jars| Path::new(&jars).join("*").into())
}

impl Member {
    /// "leader", "follower" or "standalone"; none: it does not serve.
    fn mode(&self) -> Option<String> {
        self.status("Mode: ")
    }

    /// The rest of the line that begins so in what the member says of itself.
    fn status(&self, name: &str) -> Option<String> {
        let mut stream = TcpStream::connect(self.address).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(1))).ok()?;
        stream.write_all(b"srvr").ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;
        Some(text.lines().find_map(|line| line.strip_prefix(name))?.to_owned())
    }
}
