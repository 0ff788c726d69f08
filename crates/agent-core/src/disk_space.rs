//! Decides which lent tasks are killed for the disk space that they hold, and when they are measured.

use std::time::Duration;

/// Minimum free space for a launch, and after its input files. Running tasks need it for their checkpoints.
pub const MIN_FREE_BYTES: u64 = 64 << 20;
/// The default floor is a twentieth of a file system, and at most this.
const MAX_DEFAULT_FLOOR_BYTES: u64 = 5 << 30;
const FLOOR_SHARE: u64 = 20;
const MAX_FLOOR_INODES: u64 = 100_000;
/// Preempting a task that holds less would lose its work and help nobody.
const MIN_VICTIM: Space = Space { bytes: 4 << 20, inodes: 1_000 };
/// The pause after a scan, in multiples of its duration: scanning is disk I/O for lent work too.
const CALM_PAUSE_FACTOR: u32 = 1_000;
const URGENT_PAUSE_FACTOR: u32 = 10;
const MIN_CALM_PAUSE: Duration = Duration::from_secs(2);
const MAX_CALM_PAUSE: Duration = Duration::from_secs(300);
const MAX_URGENT_PAUSE: Duration = Duration::from_secs(30);

/// An amount of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub bytes: u64,
    pub inodes: u64,
}

impl Space {
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        let bytes = self.bytes.saturating_add(other.bytes);
        Self { bytes, inodes: self.inodes.saturating_add(other.inodes) }
    }

    #[must_use]
    pub const fn minus(self, other: Self) -> Self {
        let bytes = self.bytes.saturating_sub(other.bytes);
        Self { bytes, inodes: self.inodes.saturating_sub(other.inodes) }
    }

    /// Whether it has fewer bytes or fewer inodes.
    #[must_use]
    pub const fn is_below(self, level: Self) -> bool {
        self.bytes < level.bytes || self.inodes < level.inodes
    }

    /// What lent tasks must leave free of a file system of this size. `configured_bytes`: 0 is no floor. It
    /// counts up to half of the size, because one setting serves large and small file systems.
    #[must_use]
    pub fn floor(self, configured_bytes: Option<u64>) -> Self {
        let default = (self.bytes / FLOOR_SHARE).min(MAX_DEFAULT_FLOOR_BYTES);
        let bytes = configured_bytes.map_or(default, |bytes| bytes.min(self.bytes / 2));
        let inodes = (self.inodes / FLOOR_SHARE).min(MAX_FLOOR_INODES);
        Self { bytes, inodes: if bytes == 0 { 0 } else { inodes } }
    }
}

/// With less free space than this, finished lent tasks lose their scratch files and the node takes no more results. So
/// neither keeps it at its floor, where it lends nothing.
#[must_use]
pub fn cleanup_level(floor: Space) -> Space {
    const MAX_MARGIN_BYTES: u64 = 1 << 30;
    floor.plus(Space { bytes: floor.bytes.min(MAX_MARGIN_BYTES), inodes: floor.inodes })
}

/// What must stay free of a file system that the kubelet watches, so that lent tasks go before it evicts pods.
/// `config`: its configuration file. By default it evicts below 15 % of the bytes and 5 % of the inodes.
#[must_use]
pub fn kubelet_floor(size: Space, config: &str) -> Space {
    let floor = |signal: &str, all: u64, default_percent: u64| {
        let values = config.split(signal).skip(1).filter_map(|rest| {
            let value = rest.trim_start_matches(['"', '\'', ':', ' ']);
            let (number, unit) =
                value.split_at(value.find(|c: char| !c.is_ascii_digit() && c != '.')?);
            let unit = match unit.chars().next()? {
                '%' => all / 100,
                'M' => 1 << 20,
                'G' => 1 << 30,
                _ => 1,
            };
            Some((number.parse::<f64>().ok()? * unit as f64) as u64)
        });
        // 100 % switches a signal off.
        let values = values.filter(|value| *value < all / 100 * 100);
        values.fold(all / 100 * default_percent, u64::max) + all / FLOOR_SHARE
    };
    Space {
        bytes: floor("fs.available", size.bytes, 15),
        inodes: floor("fs.inodesFree", size.inodes, 5),
    }
}

/// The tasks to preempt, so that `shortfall` becomes free: the largest first. `held`: by task.
#[must_use]
pub fn victims(mut shortfall: Space, held: &[(u64, Space)]) -> Vec<u64> {
    let mut victims = Vec::new();
    let kinds: [fn(Space) -> u64; 2] = [|space| space.bytes, |space| space.inodes];
    for amount in kinds {
        let mut largest: Vec<_> = held.iter().filter(|(task, _)| !victims.contains(task)).collect();
        largest.sort_by_key(|(_, space)| std::cmp::Reverse(amount(*space)));
        for (task, space) in largest {
            if amount(shortfall) == 0 || amount(*space) < amount(MIN_VICTIM) {
                break;
            }
            shortfall = shortfall.minus(*space);
            victims.push(*task);
        }
    }
    victims
}

/// Whether a shortfall is new, or has grown enough to search for a victim again. Owners can keep a disk full
/// for weeks.
#[must_use]
pub fn has_grown(shortfall: Space, before: Space) -> bool {
    let growth = shortfall.minus(before);
    (before == Space::default() && shortfall != before)
        || growth.bytes >= MIN_VICTIM.bytes
        || growth.inodes >= MIN_VICTIM.inodes
}

/// The pause after a scan that took `cost`. `is_urgent`: free space has fallen so far that a bound may be
/// exceeded.
#[must_use]
pub fn scan_pause(cost: Duration, is_urgent: bool) -> Duration {
    if is_urgent {
        cost.saturating_mul(URGENT_PAUSE_FACTOR).min(MAX_URGENT_PAUSE)
    } else {
        cost.saturating_mul(CALM_PAUSE_FACTOR).clamp(MIN_CALM_PAUSE, MAX_CALM_PAUSE)
    }
}

/// The shortest time between two polls of the free space.
pub const MIN_POLL_PAUSE: Duration = Duration::from_millis(250);

/// The time in which a fast writer could use up the space above the floor, or `slack_bytes` of its request.
#[must_use]
pub fn poll_pause(above_floor: Space, slack_bytes: u64) -> Duration {
    const BYTES_PER_MS: u64 = 4 << 20;
    let pause = Duration::from_millis(above_floor.bytes.min(slack_bytes) / BYTES_PER_MS);
    pause.clamp(MIN_POLL_PAUSE, Duration::from_secs(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_floor_is_above_the_kubelets_thresholds() {
        let floor = |config| kubelet_floor(Space { bytes: 100 << 30, inodes: 1_000 }, config);
        assert_eq!(floor(""), Space { bytes: 20 << 30, inodes: 100 });
        assert_eq!(floor("evictionHard:\n  nodefs.available: \"25%\"\n").bytes, 30 << 30);
        assert_eq!(
            floor(r#"{"imagefs.available": "40Gi", "nodefs.available": "100%"}"#).bytes,
            45 << 30
        );
    }

    const fn mib(count: u64) -> Space {
        Space { bytes: count << 20, inodes: 1 }
    }

    #[test]
    fn the_largest_tasks_go_until_the_floor_is_back() {
        let held = [(1, mib(50)), (2, mib(500)), (3, mib(1)), (4, mib(100))];
        let short = |count| Space { inodes: 0, ..mib(count) };
        assert_eq!(victims(Space::default(), &held), [0_u64; 0]);
        assert_eq!(victims(short(400), &held), [2]);
        assert_eq!(victims(short(550), &held), [2, 4]);
        assert_eq!(victims(short(9_000), &held), [2, 4, 1], "the small one would not help");
    }

    #[test]
    fn a_lack_of_inodes_takes_the_task_with_most_files() {
        let held = [(1, mib(500)), (2, Space { bytes: 0, inodes: 80_000 })];
        assert_eq!(victims(Space { bytes: 0, inodes: 10 }, &held), [2]);
    }

    #[test]
    fn the_floor_fits_the_file_system() {
        let large = Space { bytes: 1 << 40, inodes: 1 << 26 };
        assert_eq!(large.floor(None), Space { bytes: 5 << 30, inodes: 100_000 });
        assert_eq!(large.floor(Some(0)), Space::default());
        // btrfs reports no inodes.
        let small = Space { bytes: 2_000, inodes: 0 };
        assert_eq!(small.floor(None), Space { bytes: 100, inodes: 0 });
        assert_eq!(small.floor(Some(1 << 30)).bytes, 1_000);
    }

    #[test]
    fn a_disk_that_stays_full_is_not_urgent() {
        assert!(has_grown(mib(1), Space::default()) && has_grown(mib(104), mib(100)));
        assert!(!has_grown(mib(101), mib(100)) && !has_grown(mib(50), mib(100)));
    }

    #[test]
    fn large_trees_are_scanned_less_often() {
        let ms = Duration::from_millis;
        assert_eq!(
            [scan_pause(ms(1), false), scan_pause(ms(100), false)],
            [ms(2_000), ms(100_000)]
        );
        assert_eq!(scan_pause(ms(100), true), ms(1_000));
    }
}
