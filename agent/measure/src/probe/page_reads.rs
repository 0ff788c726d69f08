//! Estimates how much of their files owners read again and again (agent-ebpf/src/page_reads.rs).

use aya::{Btf, Ebpf, programs::ProgramError};
use headroom_agent_ebpf::row::{PAGE_ROWS, PageRow};
use headroom_linux::memory::page_bytes;
use headroom_types::time::Time;

use super::{error::LoadError, mapped::Mapped, object};
use crate::files::memory_info;

pub const SIGNAL_PAGE_READS: &str = "reads of the page cache";
/// The program and its tracepoint.
const PROGRAM: &str = "mm_filemap_get_pages";
/// Of all the node's pages. Then few of them share a row.
const MAX_SAMPLED_PAGES: u64 = PAGE_ROWS as u64 / 16;

pub(super) struct PageReads {
    rows: Mapped<PageRow>,
    bytes_per_row: u64,
}

fn stride() -> u64 {
    let pages = memory_info().map_or(0, |memory| memory.total_bytes / page_bytes());
    pages.div_ceil(MAX_SAMPLED_PAGES).next_power_of_two()
}

pub(super) fn globals() -> [(&'static str, u32); 2] {
    [("PAGE_STRIDE", stride() as u32), ("PAGE_SHIFT", page_bytes().ilog2())]
}

impl super::Probe {
    pub(super) fn start_page_reads(&mut self, ebpf: &mut Ebpf, btf: &Btf) {
        let attached = object::attach(ebpf, PROGRAM, PROGRAM, btf);
        if matches!(attached, Err(LoadError::Program(ProgramError::Btf(_)))) {
            return self.add_absence(SIGNAL_PAGE_READS, "that needs Linux 6.12");
        }
        // SAFETY: the object declares the map with this type.
        let rows = attached.and_then(|()| unsafe { object::map(ebpf, "PAGE_READS", PAGE_ROWS) });
        let reads = rows.map(|rows| PageReads { rows, bytes_per_row: stride() * page_bytes() });
        self.page_reads = self.ok_or_absence(SIGNAL_PAGE_READS, reads);
    }

    /// The bytes of files that owners have read more than once of late. `None`: reads are not sampled.
    pub fn reread_bytes(&self, now: Time) -> Option<u64> {
        let PageReads { rows, bytes_per_row } = self.page_reads.as_ref()?;
        let now_s = now.since(Time::ZERO).as_secs() as u32;
        let hot = (0..PAGE_ROWS).filter_map(|at| rows.copy(at)).filter(|row| row.is_hot(now_s));
        // Linear counting makes up for the pages that share a row.
        let pages = -(1.0 - hot.count() as f64 / PAGE_ROWS as f64).ln() * PAGE_ROWS as f64;
        Some((pages as u64).saturating_mul(*bytes_per_row))
    }
}
