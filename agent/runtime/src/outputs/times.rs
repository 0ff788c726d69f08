//! When a task wrote its output. Beside each output is a file of marks, each an offset and the time at which the
//! bytes from there on were written.

use crate::containers::Layout;
use std::{
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::PathBuf,
};

/// Output that follows a mark within this time gets that mark's time.
const RESOLUTION_MS: u64 = 100;
const MARK_BYTES: u64 = 16;
/// A file with so many marks becomes the older one of two.
const MAX_MARKS: u64 = 1 << 18;

impl Layout {
    /// The older file of marks, and the newer one.
    pub(super) fn output_times(&self, id: &str, stream: &str) -> [PathBuf; 2] {
        [".1", ""].map(|end| self.outputs().join(format!("{id}.{stream}.times{end}")))
    }
}

#[derive(Debug, Default)]
pub(super) struct TimeWriter {
    /// Created with the first mark, because many tasks write nothing.
    file: Option<File>,
    marks: u64,
    last_ms: u64,
}

impl TimeWriter {
    /// Notes that output is written at `offset`. If that fails, it gets an earlier time.
    pub(super) fn mark(&mut self, paths: impl FnOnce() -> [PathBuf; 2], offset: u64, now_ms: u64) {
        if now_ms.abs_diff(self.last_ms) < RESOLUTION_MS {
            return;
        }
        if self.file.is_none() || self.marks == MAX_MARKS {
            let [older, newer] = paths();
            self.file.take().inspect(|_| _ = fs::rename(&newer, older));
            (self.file, self.marks) = (File::create(newer).ok(), 0);
        }
        let mark = [offset.to_le_bytes(), now_ms.to_le_bytes()].concat();
        let at = self.marks * MARK_BYTES;
        if self.file.as_ref().is_some_and(|file| file.write_all_at(&mark, at).is_ok()) {
            self.marks += 1;
        }
        self.last_ms = now_ms;
    }
}

pub struct TimeReader {
    /// Each with its number of marks, the newer first.
    files: Vec<(File, u64)>,
}

impl TimeReader {
    pub fn open(layout: &Layout, id: &str, stream: &str) -> Self {
        let open = |path| {
            let file = File::open(path).ok()?;
            file.metadata().ok().map(|metadata| (file, metadata.len() / MARK_BYTES))
        };
        Self { files: layout.output_times(id, stream).into_iter().rev().filter_map(open).collect() }
    }

    /// The time of the byte at `offset`, and the offset up to which that holds.
    pub fn find(&self, offset: u64) -> (Option<u64>, u64) {
        let mut until = u64::MAX;
        for (file, count) in &self.files {
            let (mut low, mut high, mut found) = (0, *count, None);
            while low < high {
                let middle = low.midpoint(high);
                match read_mark(file, middle) {
                    Some([from, unix_ms]) if from <= offset => {
                        (low, found) = (middle + 1, Some(unix_ms))
                    }
                    later => (high, until) = (middle, later.map_or(until, |[from, _]| from)),
                }
            }
            if found.is_some() {
                return (found, until);
            }
        }
        (None, until)
    }
}

fn read_mark(file: &File, at: u64) -> Option<[u64; 2]> {
    let mut words = [[0; 8]; 2];
    file.read_exact_at(words.as_flattened_mut(), at * MARK_BYTES).ok()?;
    Some(words.map(u64::from_le_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_gets_the_time_of_its_first_byte() {
        let dir = tempfile::tempdir().unwrap();
        let (layout, mut writer) = (Layout::new(dir.path()), TimeWriter::default());
        fs::create_dir_all(layout.outputs()).unwrap();
        for (offset, now_ms) in [(2, 1_000), (4, 1_050), (7, 2_000)] {
            writer.mark(|| layout.output_times("c", "stdout"), offset, now_ms);
        }
        let reader = TimeReader::open(&layout, "c", "stdout");
        let stamp = |offset: usize, begins_line, max_bytes| {
            let data = &b"a\nb\nc\ndd\ne"[offset..];
            let (text, used) = headroom_server::timestamps::stamp(
                |at| reader.find(at),
                (offset as u64, data),
                begins_line,
                max_bytes,
            );
            (String::from_utf8(text).unwrap().replace("1970-01-01T00:00:0", ""), used)
        };
        assert_eq!(
            stamp(0, true, 999),
            ("- a\n1.000Z b\n1.000Z c\n1.000Z dd\n2.000Z e".into(), 10)
        );
        assert_eq!(stamp(7, false, 999), ("d\n2.000Z e".into(), 3));
        assert_eq!(stamp(0, true, 5), ("- a\n1.000Z b\n".into(), 4));
    }
}
