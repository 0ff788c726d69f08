//! The one list of the tools that tests use. `cargo xtask test`, `cargo xtask install-tools` and CI install from it,
//! and a test declares what it uses with [`needs!`](crate::needs).

use std::{
    env, fmt,
    path::{Path, PathBuf},
    process::Command,
};

use Condition::{FileExists, PythonImports, StaticallyLinked};
use Installation::{ForSuites, OnRequest, WithTests};

/// Every Debian has these programs, so tests use them without a declaration.
pub(crate) const BASE_PROGRAMS: &str = "\
    [ arch awk base32 base64 basename bash blkid blockdev cat chgrp chmod choom chown chroot chrt cksum clear cmp comm \
    cp csplit cut dash date dd df diff dirname dmesg du echo egrep env expand expr factor fallocate false fgrep find \
    findmnt flock fmt fold fsfreeze getconf getent getopt grep groups gunzip gzip head hostname iconv id infocmp \
    install ionice ipcmk ipcrm ipcs join ldconfig ldd link ln locale logname losetup ls lsblk lscpu md5sum mkdir \
    mkfifo mknod mktemp mount mountpoint mv nice nl nohup nologin nproc nsenter numfmt od paste perl pivot_root \
    printenv printf prlimit pwd readlink realpath renice rev rm rmdir runuser script sed seq setarch setpriv setsid sh \
    sha1sum sha256sum sha512sum shred shuf sleep sort split stat stdbuf stty su sync tac tail tar taskset tee test \
    timeout touch tput tr true truncate tsort tty umount uname uniq unlink unshare wc which whoami xargs yes zcat";

/// Where a distribution installs programs, in the order of a task's default `PATH`.
pub const SYSTEM_DIRS: [&str; 6] =
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// Which command installs a tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Installation {
    /// `cargo xtask test` installs it as root.
    WithTests,
    /// Only `cargo xtask install-tools` installs it. Debian starts these servers at their installation and at each
    /// boot, and Docker changes the firewall. The others are large, or are of use only with one of those.
    OnRequest,
    /// No ordinary test uses it. `cargo xtask install-tools SUITE` installs it.
    ForSuites,
}

/// What a tool consists of.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    pub installation: Installation,
    /// Empty if Debian lacks the tool.
    pub debian_packages: &'static [&'static str],
    /// A program that tasks run has an absolute path, because they cannot run a copy in another user's home.
    pub programs: &'static [&'static str],
    /// Programs that the tool starts if the machine has them.
    pub optional_programs: &'static [&'static str],
    condition: Option<Condition>,
}

/// What must hold besides that the programs exist.
#[derive(Clone, Copy, Debug)]
enum Condition {
    FileExists(&'static str),
    PythonImports(&'static str),
    /// The programs run in images that have no libraries.
    StaticallyLinked,
}

const fn tool(
    installation: Installation,
    debian_packages: &'static [&'static str],
    programs: &'static [&'static str],
) -> Definition {
    Definition { installation, debian_packages, programs, optional_programs: &[], condition: None }
}

macro_rules! tools {
    ($($name:ident = $definition:expr;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Tool { $($name),* }

        impl Tool {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            #[must_use]
            pub const fn definition(self) -> Definition {
                match self { $(Self::$name => $definition),* }
            }
        }
    };
}

tools! {
    CCompiler = Definition {
        optional_programs: &["as", "gcc", "ld"],
        ..tool(WithTests, &["gcc", "libc6-dev"], &["cc"])
    };
    Cloudpickle = Definition {
        condition: Some(FileExists("/usr/lib/python3/dist-packages/cloudpickle")),
        ..tool(WithTests, &["python3-cloudpickle"], &[])
    };
    Curl = tool(WithTests, &["curl"], &["/usr/bin/curl"]);
    E2fsprogs = tool(WithTests, &["e2fsprogs"], &["mkfs.ext4"]);
    Git = tool(WithTests, &["git"], &["git"]);
    Iproute2 = Definition {
        optional_programs: &["ss"],
        ..tool(WithTests, &["iproute2"], &["ip", "tc"])
    };
    Packaging = Definition {
        condition: Some(FileExists("/usr/lib/python3/dist-packages/packaging")),
        ..tool(WithTests, &["python3-packaging"], &[])
    };
    Procps = tool(WithTests, &["procps"], &["free", "kill", "pgrep", "pkill", "ps"]);
    Python = tool(WithTests, &["python3"], &["/usr/bin/python3"]);
    TimeZones = Definition {
        condition: Some(FileExists("/usr/share/zoneinfo/Europe/Berlin")),
        ..tool(WithTests, &["tzdata"], &[])
    };
    Xz = tool(WithTests, &["xz-utils"], &["xz"]);

    // Its package conflicts with the dynamically linked `busybox` that many servers have.
    Busybox = Definition {
        condition: Some(StaticallyLinked),
        ..tool(OnRequest, &["busybox-static"], &["/bin/busybox"])
    };
    Docker = Definition {
        optional_programs: &["apparmor_parser", "docker-init", "docker-proxy", "iptables", "modprobe"],
        ..tool(
            OnRequest,
            &["docker.io"],
            &["containerd", "containerd-shim-runc-v2", "docker", "dockerd", "runc"],
        )
    };
    DockerRegistry = tool(OnRequest, &["docker-registry"], &["docker-registry"]);
    Java = tool(OnRequest, &["default-jre-headless"], &["java"]);
    OpenSsl = tool(OnRequest, &["openssl"], &["openssl"]);
    Redis = tool(OnRequest, &["redis-server"], &["redis-cli", "redis-server"]);
    Skopeo = tool(OnRequest, &["skopeo"], &["skopeo"]);
    Umoci = tool(OnRequest, &["umoci"], &["umoci"]);
    ZooKeeper = Definition {
        condition: Some(FileExists(ZOOKEEPER_JAR)),
        ..tool(OnRequest, &["zookeeper"], &[])
    };

    Apt = tool(ForSuites, &["apt"], &["apt-get", "dpkg-deb"]);
    Chromium = tool(ForSuites, &["chromium"], &["chromium"]);
    Cpio = tool(ForSuites, &["cpio"], &["cpio"]);
    CppCompiler = tool(ForSuites, &["g++"], &["c++"]);
    Debootstrap = tool(ForSuites, &["debootstrap"], &["debootstrap"]);
    Go = tool(ForSuites, &["golang-go"], &["go"]);
    Iptables = tool(ForSuites, &["iptables"], &["iptables-save"]);
    Jdk = tool(ForSuites, &["openjdk-17-jdk-headless"], &["jar", "javac", "jlink"]);
    Maven = tool(ForSuites, &["maven"], &["mvn"]);
    Micromamba = tool(ForSuites, &[], &["micromamba"]);
    Node = tool(ForSuites, &["npm"], &["node", "npm"]);
    PythonHeaders = tool(ForSuites, &["python3-dev"], &["/usr/bin/python3-config"]);
    PythonVenv = Definition {
        condition: Some(PythonImports("ensurepip")),
        ..tool(ForSuites, &["python3-venv"], &[])
    };
    QemuArm = tool(ForSuites, &["qemu-system-arm"], &["qemu-system-aarch64"]);
    QemuX86 = tool(ForSuites, &["qemu-system-x86"], &["qemu-system-x86_64"]);
    Rpm = tool(ForSuites, &["rpm"], &["rpmbuild"]);
}

pub const ZOOKEEPER_JAR: &str = "/usr/share/java/zookeeper.jar";

impl Tool {
    /// The tools of the ordinary tests.
    #[must_use]
    pub fn of_ordinary_tests() -> Vec<Self> {
        let is_ordinary = |tool: &Self| tool.definition().installation != ForSuites;
        Self::ALL.iter().copied().filter(is_ordinary).collect()
    }

    #[must_use]
    pub fn is_installed(self) -> bool {
        self.is_installed_with(find_program)
    }

    pub(crate) fn is_installed_with(self, find: impl Fn(&str) -> Option<PathBuf>) -> bool {
        let definition = self.definition();
        let files = definition.programs.iter().map(|program| find(program));
        let Some(files) = files.collect::<Option<Vec<_>>>() else { return false };
        match definition.condition {
            None => true,
            Some(FileExists(path)) => Path::new(path).exists(),
            Some(PythonImports(module)) => {
                succeeds(Command::new("/usr/bin/python3").args(["-c", &format!("import {module}")]))
            }
            Some(StaticallyLinked) => {
                !files.iter().any(|file| succeeds(Command::new("ldd").arg(file)))
            }
        }
    }
}

/// The tool's first Debian package, or else its first program.
impl fmt::Display for Tool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let definition = self.definition();
        let name = definition.debian_packages.first().or(definition.programs.first());
        f.write_str(name.unwrap_or(&"a tool"))
    }
}

/// Looks in the system's directories first, because tasks have only those on their `PATH`.
#[must_use]
pub fn find_program(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let dirs = SYSTEM_DIRS.into_iter().map(PathBuf::from).chain(env::split_paths(&path));
    dirs.map(|dir| dir.join(program)).find(|file| file.is_file())
}

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}
