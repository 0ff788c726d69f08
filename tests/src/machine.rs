//! A machine of the reference cluster: network, mount and UTS namespaces, with its own accounts, `/home`, `/srv` and
//! temporary directories.

use std::{
    fs::{self, File, Permissions},
    net::Ipv4Addr,
    os::{fd::AsRawFd as _, unix::fs::PermissionsExt as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use headroom_harness::{binaries, namespaces::show_own_interfaces};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    unistd::sethostname,
};

use crate::{Done, Link, Network, Started, Workspace, wait_or};

/// The ordinary users of every machine. They have the same primary group.
pub(crate) const USERS: [(&str, u32); 5] =
    [("ann", 41_001), ("bob", 41_002), ("cat", 41_003), ("dan", 41_004), ("eve", 41_005)];
pub(crate) const GROUP: u32 = 100;
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const NONE: Option<&str> = None;

#[derive(Debug)]
pub struct Machine {
    /// Each with its option of nsenter(1).
    namespaces: [(&'static str, File); 3],
    pub address: Ipv4Addr,
    pub(crate) workspace: Workspace,
}

impl Machine {
    /// `binds`: files and directories of the real machine, each with the path that it has on this one.
    pub(crate) fn new(
        network: &Network,
        host: usize,
        name: &str,
        binds: &[(PathBuf, PathBuf)],
    ) -> Self {
        let workspace = Workspace::new();
        let namespaces = network.there(host, || {
            unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWUTS).expect("namespaces");
            sethostname(name).expect("a host name");
            mount_all(&workspace, binds);
            let open =
                |kind| File::open(format!("/proc/thread-self/ns/{kind}")).expect("a namespace");
            [("net", open("net")), ("mount", open("mnt")), ("uts", open("uts"))]
        });
        Self { namespaces, address: network.address(host, Link::Agents), workspace }
    }

    /// A login shell of `root`, or of an ordinary user such as `ann`.
    #[must_use]
    pub const fn shell(&self, user: &'static str) -> Shell<'_> {
        Shell { machine: self, user }
    }

    /// What its allocator or agent has logged.
    #[must_use]
    pub fn daemon_log(&self) -> String {
        fs::read_to_string(self.workspace.path().join("daemon.log")).expect("a log")
    }

    /// Makes this a server on which neither is installed.
    pub fn hide_java_and_python(&self) {
        self.shell("root").out(
            "for dir in /usr/lib/jvm /usr/lib/python3*; do [ ! -d $dir ] || mount -t tmpfs -o ro hidden $dir; done
             : > /tmp/not-installed
             for file in $(find /usr/bin /usr/local/bin -type f -name 'python3*'); do mount --bind /tmp/not-installed $file; done
             if java -version || python3 -V; then exit 1; fi",
        );
    }
}

fn mount_all(workspace: &Workspace, binds: &[(PathBuf, PathBuf)]) {
    let propagate =
        |kind| mount(NONE, "/", NONE, MsFlags::MS_REC | kind, NONE).expect("own mounts");
    let own_dir = |path: &str, mode| {
        let dir = workspace.path().join(path.replace('/', "-"));
        fs::create_dir(&dir).expect("a directory");
        fs::set_permissions(&dir, Permissions::from_mode(mode)).expect("permissions");
        (dir, PathBuf::from(path))
    };
    let programs = own_dir("/usr/local/sbin", 0o755);
    File::create(programs.0.join("headroom")).expect("a mount point");
    let own = [
        programs,
        (binaries::find("headroom"), "/usr/local/sbin/headroom".into()),
        own_dir("/srv", 0o755),
        own_dir("/var/tmp", 0o1777),
        own_dir("/tmp", 0o1777),
    ];
    propagate(MsFlags::MS_PRIVATE);
    // MPI libraries look for network interfaces in sysfs.
    show_own_interfaces();
    // All are opened first, because a mount may hide the source of a later one.
    let opened: Vec<_> = own
        .iter()
        .chain(binds)
        .map(|(from, to)| (File::open(from).expect("a source"), to))
        .collect();
    for (from, to) in opened {
        mount(Some(&*path_of(&from)), to, NONE, MsFlags::MS_BIND, NONE).expect("a bind mount");
    }
    // As systemd has them.
    propagate(MsFlags::MS_SHARED);
}

fn path_of(file: &File) -> PathBuf {
    Path::new("/proc").join(format!("{}/fd/{}", std::process::id(), file.as_raw_fd()))
}

/// Runs lines of bash as one user of a machine, in their home and after their `.profile`.
#[derive(Clone, Copy, Debug)]
pub struct Shell<'a> {
    machine: &'a Machine,
    user: &'static str,
}

impl Shell<'_> {
    /// `text` has to end with a newline.
    #[track_caller]
    pub fn write_file(&self, name: &str, text: &str) {
        self.out(&format!("cat > {name} <<'END'\n{text}END"));
    }

    #[must_use]
    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new("nsenter");
        for (option, namespace) in &self.machine.namespaces {
            command.arg(format!("--{option}={}", path_of(namespace).display()));
        }
        let mut home = "/srv".to_owned();
        if self.user != "root" {
            home = format!("/home/{}", self.user);
            command.args(["setpriv", "--pdeathsig=keep", "--init-groups", "--reuid", self.user]);
            command.arg(format!("--regid={GROUP}"));
        }
        command.args(["bash", "-ec", &format!("cd; [ ! -e .profile ] || . ./.profile\n{line}")]);
        command.env_clear().env("PATH", format!("{home}/.local/bin:{PATH}")).env("HOME", home);
        command.env("USER", self.user).env("LANG", "C.UTF-8").stdin(Stdio::null());
        command
    }

    #[must_use]
    pub fn spawn(&self, line: &str) -> Started {
        Started::new(self.command(line), self.machine.workspace.path())
    }

    #[must_use]
    pub fn run(&self, line: &str) -> Done {
        self.spawn(line).done()
    }

    /// The output of a line that has to succeed, without the last line break.
    #[track_caller]
    pub fn out(&self, line: &str) -> String {
        let Done { code, out, err } = self.run(line);
        assert_eq!(code, 0, "{line}\n{out}{err}");
        out.trim_end().to_owned()
    }

    /// Asserts that a line fails with these words on standard error.
    #[track_caller]
    pub fn fails(&self, line: &str, words: &str) {
        let Done { code, out, err } = self.run(line);
        assert!(
            code != 0 && err.contains(words),
            "{line}\nexit code {code}, expected {words:?}\n{out}{err}"
        );
    }

    /// Repeats a line until it succeeds.
    #[track_caller]
    pub fn until(&self, line: &str) {
        if !wait_or(|| self.run(line).code == 0) {
            self.out(line);
        }
    }
}
