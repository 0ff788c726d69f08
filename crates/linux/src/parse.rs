//! Parsers for counter files. They return `None` for what they do not understand, never zero, and
//! never panic.

mod node;

pub use node::{
    CacheInfo, CpuTimes, MemInfo, arc_hot_bytes, arc_shrinkable_bytes, cpu_list_pages, cpu_times,
    cpu_times_of, high_watermark_pages, mem_info,
};

/// Parses a file that contains one number.
pub fn number(text: &[u8]) -> Option<u64> {
    digits(text.trim_ascii())
}

/// The value of `key` in a file of `key value` lines.
pub fn value_of(text: &[u8], key: &[u8]) -> Option<u64> {
    lines(text).filter_map(keyed).find(|(found, _)| *found == key).map(|(_, value)| value)
}

/// Parses a word of decimal digits.
fn digits(word: &[u8]) -> Option<u64> {
    if word.is_empty() {
        return None;
    }
    word.iter().try_fold(0_u64, |sum, byte| {
        let digit = byte.is_ascii_digit().then(|| u64::from(byte - b'0'))?;
        sum.checked_mul(10)?.checked_add(digit)
    })
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n')
}

fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(|byte| byte.is_ascii_whitespace()).filter(|word| !word.is_empty())
}

/// Parses a `key value` line.
fn keyed(line: &[u8]) -> Option<(&[u8], u64)> {
    let mut words = words(line);
    Some((words.next()?, digits(words.next()?)?))
}

/// The values in the file. v1 has no usage. v2 without the cpu controller has only usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuStat {
    /// CPU time (v2).
    pub usage_ns: Option<u64>,
    /// Enforcement periods of the quota.
    pub periods: Option<u64>,
    /// Periods during which the quota stopped the cgroup.
    pub throttled_periods: Option<u64>,
    /// Time for which the quota stopped the cgroup, summed over all CPUs.
    pub throttled_ns: Option<u64>,
}

pub fn cpu_stat(text: &[u8]) -> CpuStat {
    let mut stat = CpuStat::default();
    for (key, value) in lines(text).filter_map(keyed) {
        match key {
            b"usage_usec" => stat.usage_ns = value.checked_mul(1_000),
            b"nr_periods" => stat.periods = Some(value),
            b"nr_throttled" => stat.throttled_periods = Some(value),
            b"throttled_usec" => stat.throttled_ns = value.checked_mul(1_000),
            // cgroup v1 uses nanoseconds and another name.
            b"throttled_time" => stat.throttled_ns = Some(value),
            _ => {}
        }
    }
    stat
}

/// CPU time in nanoseconds, from `cpu.stat` (v2) or `cpuacct.usage` (v1).
pub fn cpu_usage_ns(text: &[u8]) -> Option<u64> {
    cpu_stat(text).usage_ns.or_else(|| number(text))
}

/// v2: one line `8:0 rbytes=1 wbytes=2 rios=3 wios=4 dbytes=0 dios=0` for each device. A cgroup without I/O
/// has none, which means zero, not unknown. Returns the bytes (read, written).
pub fn io_stat(text: &[u8]) -> Option<(u64, u64)> {
    let (mut read, mut written) = (0_u64, 0_u64);
    for line in lines(text) {
        for word in words(line).skip(1) {
            let sum = match word.split_at_checked(b"rbytes=".len()) {
                Some((b"rbytes=", value)) => (&mut read, value),
                Some((b"wbytes=", value)) => (&mut written, value),
                _ => continue,
            };
            *sum.0 = sum.0.checked_add(digits(sum.1)?)?;
        }
    }
    Some((read, written))
}

/// v1: lines `8:0 Read 1`, `8:0 Write 2` and others for each device, then `Total 3`. Returns (read,
/// write).
pub fn throttle_table(text: &[u8]) -> Option<(u64, u64)> {
    let (mut read, mut write) = (0_u64, 0_u64);
    let mut total = false;
    for line in lines(text) {
        let mut words = words(line);
        let (first, second) = (words.next(), words.next());
        total |= first == Some(b"Total");
        let sum = match second {
            Some(b"Read") => &mut read,
            Some(b"Write") => &mut write,
            _ => continue,
        };
        *sum = sum.checked_add(digits(words.next()?)?)?;
    }
    // This kind of file always ends with a total.
    total.then_some((read, write))
}

/// A value of memory.stat, such as `inactive_file`. v1 has that of the cgroup alone under the plain name,
/// and that of the subtree (as in v2) under `total_`.
pub fn memory_stat(text: &[u8], name: &str) -> Option<u64> {
    let mut plain = None;
    for (key, value) in lines(text).filter_map(keyed) {
        if key.strip_prefix(b"total_") == Some(name.as_bytes()) {
            return Some(value);
        } else if key == name.as_bytes() {
            plain = Some(value);
        }
    }
    plain
}

/// The file pages in memory.stat that no process has mapped.
pub fn cache_bytes(text: &[u8]) -> Option<u64> {
    let files =
        memory_stat(text, "inactive_file")?.saturating_add(memory_stat(text, "active_file")?);
    let mapped = memory_stat(text, "file_mapped").or_else(|| memory_stat(text, "mapped_file"))?;
    // Shared memory counts as mapped too, though it is on other lists.
    let shared = memory_stat(text, "shmem").unwrap_or(0);
    Some(files.saturating_sub(mapped.saturating_sub(shared)))
}

/// Time for which at least one thread waited, in microseconds since the cgroup was made.
pub fn pressure_us(text: &[u8]) -> Option<u64> {
    let mut some = lines(text).map(words).find_map(|mut words| {
        let is_some = words.next() == Some(b"some");
        is_some.then_some(words)
    })?;
    some.find_map(|word| word.strip_prefix(b"total=")).and_then(digits)
}

#[cfg(test)]
mod tests {

    use super::*;
    use proptest::prelude::*;

    /// Text that resembles kernel files, and random bytes.
    fn text() -> impl Strategy<Value = Vec<u8>> {
        let word = prop_oneof![
            Just("cpu".to_owned()),
            Just("some total=".to_owned()),
            Just("8:0 Read ".to_owned()),
            Just("8:0 rbytes=".to_owned()),
            Just("Total ".to_owned()),
            Just("usage_usec ".to_owned()),
            Just("MemTotal: ".to_owned()),
            any::<u64>().prop_map(|number| number.to_string()),
            Just("99999999999999999999999".to_owned()),
            Just("\n".to_owned()),
            Just(" ".to_owned()),
            ".{0,4}",
        ];
        let words = prop::collection::vec(word, 0..24).prop_map(|words| words.concat().into());
        prop_oneof![words, prop::collection::vec(any::<u8>(), 0..200)]
    }

    proptest! {
        #[test]
        fn parsers_never_panic(text in text()) {
            let _ = (number(&text), cpu_stat(&text), io_stat(&text), throttle_table(&text));
            let _ = (memory_stat(&text, "inactive_file"), pressure_us(&text));
            let _ = (cpu_times(&text), mem_info(&text));
        }

        #[test]
        fn only_plain_numbers_are_parsed(value: u64) {
            prop_assert_eq!(number(format!("{value}\n").as_bytes()), Some(value));
            prop_assert_eq!(number(format!("-{value}").as_bytes()), None);
            let text = format!("usage_usec 1\nthrottled_time {value}\n");
            prop_assert_eq!(cpu_stat(text.as_bytes()).throttled_ns, Some(value));
        }
    }

    #[test]
    fn an_invalid_number_is_none() {
        assert_eq!(number(b"18446744073709551616"), None);
        assert_eq!(number(b""), None);
        assert_eq!(number(b"max\n"), None);
    }

    #[test]
    fn v1_and_v2_give_the_same_units() {
        let v1 = cpu_stat(b"nr_periods 10\nnr_throttled 2\nthrottled_time 3000\nnr_bursts 0\n");
        let v2 = cpu_stat(
            b"usage_usec 7\nuser_usec 1\nnr_periods 10\nnr_throttled 2\nthrottled_usec 3\n",
        );
        assert_eq!(v1, CpuStat { usage_ns: None, ..v2 });
        assert_eq!((v2.usage_ns, v2.throttled_ns), (Some(7_000), Some(3_000)));
        assert_eq!(cpu_stat(b"usage_usec 18446744073709551615\n"), CpuStat::default());
    }

    #[test]
    fn totals_include_all_devices() {
        let v2 = b"8:16 rbytes=10 wbytes=20 rios=1 wios=2 dbytes=9 dios=9\n8:0 rbytes=1 wbytes=2 rios=1 wios=1\n8:32 \n";
        assert_eq!(io_stat(v2), Some((11, 22)));
        assert_eq!(io_stat(b""), Some((0, 0)));
        assert_eq!(io_stat(b"8:0 rbytes=x"), None);
        let v1 = b"8:0 Read 4096\n8:0 Write 8192\n8:0 Sync 1\n8:0 Total 12288\n8:16 Read 1\nTotal 12289\n";
        assert_eq!(throttle_table(v1), Some((4097, 8192)));
        assert_eq!(throttle_table(b"Total 0\n"), Some((0, 0)));
        assert_eq!(throttle_table(b""), None);
    }

    #[test]
    fn values_of_the_subtree_are_preferred() {
        let v1 = b"cache 1\ninactive_file 5\ntotal_cache 2\ntotal_inactive_file 9\n";
        assert_eq!(memory_stat(v1, "inactive_file"), Some(9));
        assert_eq!(memory_stat(b"anon 1\ninactive_file 5\n", "inactive_file"), Some(5));
        assert_eq!(memory_stat(b"inactive_file five\n", "inactive_file"), None);
    }

    #[test]
    fn the_total_is_parsed_and_a_missing_one_is_none() {
        let text =
            b"full avg10=0.00 total=7\nsome avg10=0.18 avg60=0.11 avg300=1.26 total=19323137\n";
        assert_eq!(pressure_us(text), Some(19_323_137));
        assert_eq!(pressure_us(b"full avg10=0.00 total=7\n"), None);
        assert_eq!(pressure_us(b"some total=-1\n"), None);
    }
}
