//! A node that runs out of memory while the machine does not.

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
};

use crate::daemon::wrapped;

/// A file that one daemon reads as `/proc/meminfo`. The test changes what it says.
#[derive(Debug)]
pub struct Memory {
    file: PathBuf,
    total_kib: u64,
}

impl Memory {
    /// Copies what the machine has. Most of it is available.
    ///
    /// # Panics
    /// The kernel does not say.
    #[must_use]
    pub fn new(dir: &Path) -> Self {
        let real = fs::read_to_string("/proc/meminfo").expect("meminfo");
        let total = real.lines().find_map(|line| line.strip_prefix("MemTotal:"));
        let total_kib = total.and_then(|total| total.split_whitespace().next()?.parse().ok());
        let memory = Self { file: dir.join("meminfo"), total_kib: total_kib.expect("MemTotal") };
        memory.set_available(90);
        memory
    }

    /// Sets the share of the memory that is available.
    ///
    /// # Panics
    /// The file can't be written.
    pub fn set_available(&self, percent: u64) {
        let available_kib = self.total_kib * percent / 100;
        // Always of one length, so that a reader never sees a part.
        let mut text = String::new();
        let lines = [("MemTotal", self.total_kib), ("MemAvailable", available_kib)];
        for (name, kib) in lines.into_iter().chain([("SwapTotal", 0), ("SwapFree", 0)]) {
            text += &format!("{name}: {kib:16} kB\n");
        }
        let file = File::options().create(true).write(true).truncate(false).open(&self.file);
        file.and_then(|mut file| file.write_all(text.as_bytes())).expect("a file");
    }

    /// Runs the command in a mount namespace with this file, and without the machine's own zones.
    #[must_use]
    pub fn seen_by(&self, command: &Command) -> Command {
        let mut unshare = Command::new("unshare");
        let mount = "mount --bind \"$0\" /proc/meminfo && mount --bind /dev/null /proc/zoneinfo && exec \"$@\"";
        unshare.args(["--mount", "sh", "-c", mount]).arg(&self.file);
        wrapped(unshare, command)
    }
}
