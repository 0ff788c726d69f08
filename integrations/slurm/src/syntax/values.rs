//! Amounts of memory, and signals.

use nix::sys::signal::Signal;

/// `300`, `300M`, `512mb` or `1g`, in MiB.
pub(crate) fn parse_memory_mib(text: &str) -> Option<u64> {
    let (digits, unit) =
        text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(text.len()));
    let count = u64::from(digits.parse::<u32>().ok()?);
    match unit.to_ascii_uppercase().as_str() {
        "K" | "KB" | "KIB" => Some(count.div_ceil(1_024)),
        "" | "M" | "MB" | "MIB" => Some(count),
        "G" | "GB" | "GIB" => Some(count << 10),
        "T" | "TB" | "TIB" => Some(count << 20),
        _ => None,
    }
}

pub(crate) fn memory(mib: u64) -> String {
    if mib > 0 && mib.is_multiple_of(1_024) { format!("{}G", mib >> 10) } else { format!("{mib}M") }
}

/// `USR1`, `sigusr1` or `10`.
#[must_use]
pub fn parse_signal(text: &str) -> Option<Signal> {
    let name = text.to_ascii_uppercase();
    match text.parse::<i32>() {
        Ok(number) => number.try_into().ok(),
        Err(_) => format!("SIG{}", name.strip_prefix("SIG").unwrap_or(&name)).parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_read_as_people_write_it() {
        assert_eq!(
            ["954", "512MB", "64gb", "1T", "1025k"].map(parse_memory_mib),
            [954, 512, 65_536, 1 << 20, 2].map(Some)
        );
        assert_eq!(["1.5G", "G", "-1", "1X"].map(parse_memory_mib), [None; 4]);
    }
}
