//! `cargo xtask test server`: uses the Debian package of `cargo xtask dist` on a stock server in qemu, with systemd,
//! cgroup v2 and Docker as Debian installs them. `server/test.sh` has the steps. A second guest is a production
//! server, on which `server/production.sh` checks the guard.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, bail};

use super::{packages, upgrade};
use crate::{architecture::Architecture, install, tally, vm::machine, workspace};

/// Without `apparmor`, Docker starts no container on Debian's kernel.
const PACKAGES: &str = "systemd,systemd-sysv,dbus,udev,kmod,procps,iproute2,sudo,libpam-systemd,\
                        busybox-static,apparmor,docker.io,nfs-kernel-server,linux-image-cloud-amd64";
/// The only addition to the system.
pub(crate) const UNIT: &str = include_str!("server/test.service");
const DISK_SIZE: &str = "6G";
const NVME_BYTES: u64 = 4 << 30;
const COMMAND_LINE: &str = "root=/dev/vda rw console=ttyS0 quiet mitigations=off";
/// The last line of `test.sh` begins so.
const VERDICT: &str = "result: ";

struct Guest {
    /// Of its directory below the target directory.
    name: &'static str,
    script: &'static str,
    release: &'static str,
    more_packages: &'static str,
    /// Arguments of qemu.
    hardware: &'static str,
    /// The IDs of its empty drives.
    drives: &'static [&'static str],
}

/// The agent leaves 1 GiB of the memory to the system.
const STOCK: Guest = Guest {
    name: "server",
    script: "test.sh",
    release: "bookworm",
    more_packages: "",
    hardware: "-m 2048",
    drives: &[],
};

/// Two NUMA nodes, an NVMe disk with two paths, and a plain one.
const PRODUCTION: Guest = Guest {
    name: "production",
    script: "production.sh",
    release: "trixie",
    more_packages: ",docker-cli,python3,lvm2,xfsprogs,e2fsprogs",
    hardware: "-cpu Nehalem -smp 2,sockets=2 -m 3072 \
        -object memory-backend-ram,id=m0,size=1536M -numa node,cpus=0,memdev=m0 \
        -object memory-backend-ram,id=m1,size=1536M -numa node,cpus=1,memdev=m1 \
        -device nvme-subsys,id=s -device nvme,id=c,serial=data,subsys=s -device nvme,serial=data,subsys=s \
        -device nvme-ns,drive=data,bus=c,shared=on -device nvme,serial=scratch,drive=scratch",
    drives: &["data", "scratch"],
};

pub(super) fn run() -> Result<()> {
    run_stock().and_then(|()| run_production())
}

pub(super) fn run_stock() -> Result<()> {
    test(
        &STOCK,
        &[("new.deb", packages::deb(Architecture::X86_64)?), ("earlier.deb", upgrade::package()?)],
    )
}

pub(super) fn run_production() -> Result<()> {
    test(&PRODUCTION, &[("new.deb", packages::deb(Architecture::X86_64)?)])
}

fn test(guest: &Guest, files: &[(&str, PathBuf)]) -> Result<()> {
    let dir = workspace::target().join(guest.name);
    let packages = format!("{PACKAGES}{}", guest.more_packages);
    let image =
        install::once(&dir.join("image"), &format!("{} {packages}", guest.release), |dir| {
            make_image(dir, guest, &packages)
        })?;
    let archive = make_archive(&dir, files)?;
    let mut qemu = machine::qemu(Architecture::X86_64);
    qemu.arg("-kernel").arg(image.join("vmlinuz")).arg("-initrd").arg(image.join("initrd.img"));
    qemu.args(["-append", COMMAND_LINE]).args(guest.hardware.split_whitespace());
    for id in guest.drives {
        let file = dir.join(id).with_extension("img");
        fs::File::create(&file)?.set_len(NVME_BYTES)?;
        qemu.arg("-drive")
            .arg(format!("file={},id={id},if=none,format=raw,snapshot=on", file.display()));
    }
    // The guest's writes outlive its reboot, and never reach the image.
    for (disk, mode) in [(image.join("disk.img"), "snapshot"), (archive, "readonly")] {
        qemu.arg("-drive").arg(format!("file={},if=virtio,format=raw,{mode}=on", disk.display()));
    }
    follow(qemu, &dir)
}

/// Runs a guest until its script's verdict. The logs go into `dir`.
pub(crate) fn follow(qemu: Command, dir: &Path) -> Result<()> {
    let log = dir.join("test.log");
    let mut has_passed = false;
    let mut steps = 0;
    machine::follow(qemu, &dir.join("console.log"), &log, |line| {
        println!("{line}");
        steps += usize::from(line.starts_with('[') && line.contains(" s] "));
        has_passed = line.strip_prefix(VERDICT) == Some("passed");
        line.starts_with(VERDICT)
    })?;
    if !has_passed {
        bail!("the package fails in the guest; see {}", log.display());
    }
    tally::print(steps, 0);
    Ok(())
}

/// Installs Debian into `disk.img`, and puts its kernel beside it.
fn make_image(dir: &Path, guest: &Guest, packages: &str) -> Result<()> {
    let root = dir.join("root");
    let mut debootstrap = Command::new("debootstrap");
    debootstrap.args(["--variant=minbase", &format!("--include={packages}"), guest.release]);
    install::step(debootstrap.arg(&root))?;
    for file in ["vmlinuz", "initrd.img"] {
        fs::copy(root.join(file), dir.join(file)).context(file)?;
    }
    make_disk(&root, &UNIT.replace("test.sh", guest.script))
}

/// Adds the test's unit to a file tree, and replaces that by `disk.img`.
pub(crate) fn make_disk(root: &Path, unit: &str) -> Result<()> {
    let units = root.join("etc/systemd/system");
    fs::create_dir_all(units.join("multi-user.target.wants"))?;
    fs::write(units.join("test.service"), unit)?;
    symlink("../test.service", units.join("multi-user.target.wants/test.service"))?;
    fs::write(root.join("etc/hostname"), "server\n")?;
    fs::write(root.join("etc/hosts"), "127.0.0.1 localhost server\n")?;
    let mut mke2fs = Command::new("mke2fs");
    mke2fs.args(["-q", "-t", "ext4", "-d"]).arg(root).arg(root.with_file_name("disk.img"));
    install::step(mke2fs.arg(DISK_SIZE))?;
    install::step(Command::new("rm").args(["-r", "--one-file-system"]).arg(root))
}

/// The guest's second disk: the scripts and these packages, by their names there.
pub(crate) fn make_archive(dir: &Path, files: &[(&str, PathBuf)]) -> Result<PathBuf> {
    let (links, archive) = (dir.join("packages"), dir.join("test.tar"));
    fs::create_dir_all(&links)?;
    for (name, file) in files {
        let file =
            file.canonicalize().with_context(|| format!("cannot find {}", file.display()))?;
        let _ = fs::remove_file(links.join(name));
        symlink(file, links.join(name))?;
    }
    let scripts = workspace::root().join("xtask/src/suites/server");
    let mut tar = Command::new("tar");
    tar.args(["--dereference", "-cf"]).arg(&archive);
    install::step(
        tar.arg("-C").arg(scripts).arg(".").arg("-C").arg(links.canonicalize()?).arg("."),
    )?;
    Ok(archive)
}
