//! A Docker daemon for one test, with one small image. Dropping it removes everything.

use headroom_harness::namespaces::leave_host_network;
use headroom_test_support::needs;
use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use nix::{
    mount::{MntFlags, umount2},
    sys::signal::Signal,
};

use crate::{Settings, Workspace, daemon::Daemon, wait::wait_until};

/// The daemon's only image: busybox and the file `/marker`.
pub const IMAGE: &str = "headroom-test/busybox:1";
const BUSYBOX: &str = "/bin/busybox";
const APPLETS: [&str; 12] =
    ["sh", "echo", "cat", "sleep", "tail", "id", "env", "touch", "hostname", "head", "wc", "ls"];

/// A running Docker daemon.
#[derive(Debug)]
pub struct Docker {
    daemon: Option<Daemon>,
    flags: Vec<&'static str>,
    network_flag: String,
    workspace: Workspace,
}

impl Docker {
    /// The node's address on the default bridge.
    pub const GATEWAY: &str = "10.213.0.1";

    /// Starts a daemon and imports the image. Returns none, and prints the reason, if the programs
    /// are not installed.
    #[must_use]
    pub fn start(flags: &[&'static str]) -> Option<Self> {
        Self::start_at(flags, "--bridge=none".to_owned())
    }

    /// As [`Self::start`], with a bridge. Published ports are reachable on 127.0.0.1.
    #[must_use]
    pub fn start_bridged(flags: &[&'static str]) -> Option<Self> {
        Self::start_at(flags, format!("--bip={}/24", Self::GATEWAY))
    }

    fn start_at(flags: &[&'static str], network_flag: String) -> Option<Self> {
        needs!(Busybox, Docker);
        // dockerd deletes or changes the `docker0` that it finds, and turns on forwarding.
        leave_host_network();
        let mut docker =
            Self { daemon: None, flags: flags.to_vec(), network_flag, workspace: Workspace::new() };
        docker.start_again();
        docker.import(IMAGE, &[]);
        Some(docker)
    }

    /// Starts the daemon again after [`Self::stop`] or [`Self::crash`], with the same state.
    ///
    /// # Panics
    /// The daemon does not answer.
    pub fn start_again(&mut self) {
        let dir = self.workspace.path();
        let mut command = Command::new("dockerd");
        command.args(["--iptables=false", &self.network_flag, "--storage-driver=vfs"]);
        command.arg(format!("--cgroup-parent=/{}", self.workspace.cgroups.parent()));
        command.args(["--ip", "127.0.0.1"]);
        command.args(["--exec-opt", "native.cgroupdriver=cgroupfs"]);
        // Without namespaces for this test, the daemon would share the machine's containerd with
        // others.
        let namespace = dir.file_name().expect("a name").to_string_lossy().into_owned();
        command.args(["--containerd-namespace", &namespace]);
        command.args(["--containerd-plugins-namespace", &format!("{namespace}-plugins")]);
        command.arg("--data-root").arg(dir.join("data"));
        command.arg("--exec-root").arg(dir.join("exec"));
        command.arg("--pidfile").arg(dir.join("pid"));
        command.arg("--host").arg(format!("unix://{}", self.socket().display())).args(&self.flags);
        command.stdin(Stdio::null());
        let mut daemon = Daemon::start(command, &dir.join("dockerd.log"));
        wait_until("Docker answers", || {
            assert!(!daemon.has_ended(), "dockerd ended: {}", daemon.log());
            self.command(&["version"]).output().is_ok_and(|output| output.status.success())
        });
        self.daemon = Some(daemon);
    }

    /// Stops the daemon. Its flags decide what happens to containers.
    pub fn stop(&mut self) {
        if let Some(mut daemon) = self.daemon.take() {
            daemon.signal(Signal::SIGTERM);
            let _ = daemon.wait();
        }
    }

    /// Path of the daemon's socket.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.workspace.path().join("docker.sock")
    }

    /// Adds this daemon's socket to the agent's settings.
    #[must_use]
    pub fn settings(&self, settings: Settings) -> Settings {
        settings.agent(&format!("docker_socket = {:?}\n", self.socket()))
    }

    /// Kills the daemon, as if it had crashed.
    pub fn crash(&mut self) {
        if let Some(mut daemon) = self.daemon.take() {
            daemon.signal(Signal::SIGKILL);
            let _ = daemon.wait();
        }
        // containerd ends with the daemon. If nothing reaps it, the next daemon would take its
        // process id for a running containerd.
        let _ = fs::remove_file(self.workspace.path().join("exec/containerd/containerd.pid"));
    }

    /// Has it hang until [`Docker::wake`]: it takes connections and answers nothing.
    pub fn hang(&self) {
        self.daemon.iter().for_each(|daemon| daemon.signal(Signal::SIGSTOP));
    }

    /// Has it go on.
    pub fn wake(&self) {
        self.daemon.iter().for_each(|daemon| daemon.signal(Signal::SIGCONT));
    }

    /// Runs `docker` with these arguments and returns its output.
    ///
    /// # Panics
    /// The command fails.
    #[must_use]
    pub fn run(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments).output().expect("docker");
        assert!(output.status.success(), "docker {arguments:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Names of all containers, ended ones included.
    #[must_use]
    pub fn containers(&self) -> Vec<String> {
        let names = self.run(&["ps", "--all", "--format", "{{.Names}}"]);
        names.lines().map(str::to_owned).collect()
    }

    /// Imports the image again under another name with a change, such as `CMD ["ls"]`.
    pub fn image_with(&self, name: &str, change: &str) {
        self.import(name, &["--change", change]);
    }

    fn import(&self, name: &str, options: &[&str]) {
        let root = tempfile::tempdir_in(self.workspace.path()).expect("a directory");
        let bin = root.path().join("bin");
        fs::create_dir_all(&bin).expect("a directory");
        fs::create_dir(root.path().join("tmp")).expect("a directory");
        fs::copy(BUSYBOX, bin.join("busybox")).expect("busybox");
        for applet in APPLETS {
            symlink("busybox", bin.join(applet)).expect("an applet");
        }
        fs::write(root.path().join("marker"), "in the image\n").expect("a marker");
        let archive = self.workspace.path().join("image.tar");
        let mut tar = Command::new("tar");
        tar.arg("-cf").arg(&archive).arg("-C").arg(root.path()).arg(".");
        assert!(tar.status().expect("tar").success());
        let archive = archive.to_string_lossy().into_owned();
        let _ = self.run(&[&["import"], options, &[&archive, name]].concat());
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("docker");
        command.arg("--host").arg(format!("unix://{}", self.socket().display())).args(arguments);
        command.stdin(Stdio::null());
        command
    }
}

impl Drop for Docker {
    fn drop(&mut self) {
        self.wake();
        if let Some(mut daemon) = self.daemon.take() {
            daemon.signal(Signal::SIGTERM);
            // If the daemon hangs, the test runner kills its child processes.
            if !std::thread::panicking() {
                let _ = daemon.wait();
            }
        }
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let places = mounts.lines().filter_map(|line| line.split(' ').nth(1));
        let ours = places.filter(|place| Path::new(place).starts_with(self.workspace.path()));
        for place in ours.collect::<Vec<_>>().into_iter().rev() {
            let _ = umount2(place, MntFlags::MNT_DETACH);
        }
    }
}
