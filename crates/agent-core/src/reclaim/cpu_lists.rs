//! Finds the memory that kills have freed, but that the kernel does not call available.
//!
//! Since Linux 6.7, each CPU's list of free pages grows when much is freed, and `MemAvailable` leaves those lists out.
//! A kill then seems to have freed nothing, and more would follow. Only their growth since the first kill of a shortage
//! counts, so that owners are protected as early as without it.

/// The caller passes a function that measures the lists in bytes. That is slow, so it runs only after a kill.
#[derive(Clone, Copy, Debug, Default)]
pub struct CpuLists {
    before_kill_bytes: Option<u64>,
}

impl CpuLists {
    /// Call it before tasks are killed.
    pub fn note_kill(&mut self, measure: impl FnOnce() -> u64) {
        self.before_kill_bytes.get_or_insert_with(measure);
    }

    /// What to add to the available memory. `is_short`: whether the shortage lasts by the kernel's own count.
    pub fn freed_bytes(&mut self, is_short: bool, measure: impl FnOnce() -> u64) -> u64 {
        self.before_kill_bytes.take_if(|_| !is_short);
        self.before_kill_bytes.map_or(0, |before| measure().saturating_sub(before))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_growth_since_the_first_kill_of_a_shortage_counts() {
        let mut lists = CpuLists::default();
        assert_eq!(lists.freed_bytes(true, || 50), 0, "nothing was killed");
        lists.note_kill(|| 50);
        assert_eq!(lists.freed_bytes(true, || 130), 80);
        lists.note_kill(|| 130);
        assert_eq!(lists.freed_bytes(true, || 170), 120);
        assert_eq!(lists.freed_bytes(true, || 40), 0, "the pages were used again");
        assert_eq!(lists.freed_bytes(false, || 170), 0);
        assert_eq!(lists.freed_bytes(true, || 170), 0, "this is another shortage");
    }
}
