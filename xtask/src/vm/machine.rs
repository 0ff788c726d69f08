//! Runs the emulated machine, reads its output, and ends it if there is none for too long.

use std::{
    fs::File,
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, bail};

use super::{image::Image, kernel::Kernel};
use crate::architecture::Architecture;

/// Time without output after which the machine is ended. Every test program prints something
/// sooner.
const SILENCE: Duration = Duration::from_secs(420);
/// Some tests load two CPUs.
const CPUS: &str = "2";
/// Both CPUs share one host thread. With one thread each, QEMU 7.2 loses a CPU for good when the
/// kernel rewrites its code while another CPU runs. This happens whenever a program attaches to a
/// tracepoint.
const ACCELERATOR: &str = "tcg,thread=single";
const MEMORY_MIB: &str = "1536";
/// The kernel logs little, because a slow console would delay everything.
const COMMAND_LINE: &str = "console=ttyS0 quiet loglevel=4 panic=-1 rdinit=/init";

/// Dropping it ends the machine.
struct Machine(Child);

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Boots the machine. Passes each line of output to `heard`, which returns true after the last one.
pub(super) fn run(kernel: &Kernel, image: &Image, heard: impl FnMut(&str) -> bool) -> Result<()> {
    let mut qemu = qemu(Architecture::X86_64);
    qemu.arg("-no-reboot");
    qemu.arg("-kernel").arg(&kernel.image).arg("-initrd").arg(&image.initramfs);
    qemu.args(["-append", COMMAND_LINE]);
    let disk = format!("file={},if=virtio,format=raw,cache=unsafe", image.disk.display());
    qemu.args(["-drive", &disk]);
    follow(qemu, &image.console, &image.said, heard)
}

/// A machine without a kernel, disks or a network.
pub(crate) fn qemu(architecture: Architecture) -> Command {
    let mut qemu = Command::new(format!("qemu-system-{}", architecture.name));
    match architecture {
        // This board has only one serial port of its own.
        Architecture::ARM64 => qemu.args([
            "-machine",
            "virt",
            "-cpu",
            "cortex-a72",
            "-device",
            "pci-serial,chardev=serial1",
        ]),
        _ => qemu.args(["-machine", "q35"]),
    };
    qemu.args(["-accel", ACCELERATOR, "-smp", CPUS, "-m", MEMORY_MIB]);
    qemu.args(["-nodefaults", "-no-user-config", "-display", "none"]);
    qemu
}

/// Runs `qemu` with its first serial port in `console`. The lines of the second go to `heard` and into `log`.
pub(crate) fn follow(
    mut qemu: Command,
    console: &Path,
    log: &Path,
    mut heard: impl FnMut(&str) -> bool,
) -> Result<()> {
    qemu.args(["-serial", &format!("file:{}", console.display()), "-serial", "stdio"]);
    qemu.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut machine = Machine(qemu.spawn().context("cannot run qemu")?);
    let output = machine.0.stdout.take().context("qemu has no output")?;
    let mut log = File::create(log)?;
    let (say, said) = channel();
    thread::spawn(move || {
        for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
            let _ = log.write_all(&line).and_then(|()| log.write_all(b"\n"));
            if say.send(String::from_utf8_lossy(&line).trim_end().to_owned()).is_err() {
                return;
            }
        }
    });
    let console = console.display();
    loop {
        match said.recv_timeout(SILENCE) {
            Ok(line) if heard(&line) => return Ok(()),
            Ok(_) => {}
            Err(RecvTimeoutError::Timeout) => {
                bail!("the machine was silent for {} s; see {console}", SILENCE.as_secs())
            }
            Err(RecvTimeoutError::Disconnected) => {
                bail!("the machine ended before its tests did; see {console}")
            }
        }
    }
}
