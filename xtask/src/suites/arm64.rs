//! `cargo xtask test arm64`: uses the packages of `cargo xtask dist --arm64` on an emulated Debian 13.
//! `server/arm64.sh` has the steps.

use std::{fs, path::Path, process::Command};

use anyhow::{Context as _, Result, ensure};

use super::{packages, server};
use crate::{architecture::Architecture, install, vm::machine, workspace};

const RELEASE: &str = "trixie";
const PACKAGES: &str =
    "systemd,systemd-sysv,dbus,udev,kmod,procps,busybox-static,rpm,linux-image-cloud-arm64";
/// The guest finishes its own installation: running its binaries on the host would need a machine-wide setting.
/// While debootstrap installs pre-dependencies, only its log shows progress, for longer than a guest may be silent.
const SECOND_STAGE: &str = "export PATH=/usr/sbin:/usr/bin INITRD=No
mount -t devtmpfs dev /dev
exec > /dev/ttyS0 2>&1
tail -n 0 -f /debootstrap/debootstrap.log &
/debootstrap/debootstrap --second-stage && kill $! && sync && echo && echo installed
";

pub(super) fn run() -> Result<()> {
    let deb = packages::deb(Architecture::ARM64)?;
    let dir = workspace::target().join("arm64");
    let image = install::once(&dir.join("image"), &format!("{RELEASE} {PACKAGES}"), make_image)?;
    let [earlier, rpm] = packages::rpms(Architecture::ARM64, &dir)?;
    let archive = server::make_archive(
        &dir,
        &[("new.deb", deb), ("earlier.rpm", earlier), ("new.rpm", rpm)],
    )?;
    // Left to udev, the archive's disk may appear after the unit that reads it has started.
    let mut qemu = qemu(&image, "snapshot=on", "modules_load=virtio_pci,virtio_blk");
    qemu.arg("-drive").arg(format!("file={},if=virtio,format=raw,readonly=on", archive.display()));
    server::follow(qemu, &dir)
}

/// The kernel has the driver for NVMe built in, so it needs no initramfs.
fn qemu(image: &Path, disk_mode: &str, parameters: &str) -> Command {
    let mut qemu = machine::qemu(Architecture::ARM64);
    qemu.args(["-m", "2048", "-no-reboot", "-kernel"]).arg(image.join("vmlinuz"));
    qemu.arg("-append").arg(format!(
        "root=/dev/nvme0n1 rootwait rw console=ttyAMA0 quiet panic=-1 mitigations=off {parameters}"
    ));
    qemu.arg("-drive")
        .arg(format!("file={}/disk.img,id=root,if=none,format=raw,{disk_mode}", image.display()));
    qemu.args(["-device", "nvme,serial=root,drive=root"]);
    qemu
}

fn make_image(dir: &Path) -> Result<()> {
    let root = dir.join("root");
    let mut debootstrap = Command::new("debootstrap");
    debootstrap.args([
        "--foreign",
        "--arch=arm64",
        "--variant=minbase",
        &format!("--include={PACKAGES}"),
        RELEASE,
    ]);
    install::step(debootstrap.arg(&root))?;
    let extract = "dpkg-deb --fsys-tarfile root/var/cache/apt/archives/linux-image-[0-9]*.deb | tar xO --wildcards './boot/vmlinuz*' > vmlinuz";
    install::step(Command::new("sh").args(["-c", extract]).current_dir(dir))?;
    ensure!(fs::metadata(dir.join("vmlinuz"))?.len() > 0, "Debian's package has no kernel");
    fs::write(root.join("second-stage"), SECOND_STAGE)?;
    let unit =
        server::UNIT.replace("test.sh", "arm64.sh").replace("vdb", "vda").replace("ttyS1", "ttyS0");
    server::make_disk(&root, &unit)?;
    let qemu = qemu(dir, "cache=unsafe", "init=/bin/sh -- /second-stage");
    machine::follow(qemu, &dir.join("console.log"), &dir.join("install.log"), |line| {
        line == "installed"
    })
    .context("cannot install Debian for arm64")
}
