//! Sizes, durations and parts of CPUs, as Compose files write them.

/// `512mb`, `1.5G`, `64`: powers of 1024, in any case.
pub(super) fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = split(text.trim());
    let unit = unit.trim().to_ascii_lowercase();
    let unit = unit.strip_suffix("ib").or_else(|| unit.strip_suffix('b')).unwrap_or(&unit);
    let shift = match unit {
        "" => 0,
        "k" => 10,
        "m" => 20,
        "g" => 30,
        "t" => 40,
        "p" => 50,
        _ => return None,
    };
    whole(number.parse::<f64>().ok()? * (1_u64 << shift) as f64)
}

/// `1m30s`, `1.5h`, `500ms`, in milliseconds. Each number has a unit; only 0 needs none.
pub(super) fn milliseconds(text: &str) -> Option<u64> {
    let (mut rest, mut sum) = (text.trim(), 0.0);
    if rest == "0" {
        return Some(0);
    }
    if rest.is_empty() {
        return None;
    }
    while !rest.is_empty() {
        let (number, after) = split(rest);
        let end = after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len());
        let factor = match &after[..end] {
            "ns" => 1e-6,
            "us" | "µs" => 1e-3,
            "ms" => 1.0,
            "s" => 1e3,
            "m" => 60e3,
            "h" => 3_600e3,
            "d" => 86_400e3,
            "w" => 604_800e3,
            _ => return None,
        };
        sum += number.parse::<f64>().ok()? * factor;
        rest = &after[end..];
    }
    whole(sum)
}

/// `0.5` CPUs are 500 thousandths.
pub(super) fn milli(text: &str) -> Option<u64> {
    whole(text.trim().parse::<f64>().ok()? * 1e3)
}

fn split(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()))
}

fn whole(value: f64) -> Option<u64> {
    // Beyond 2^53, not every whole number has a float.
    (0.0..9e15).contains(&value).then(|| value.round() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities() {
        let sizes =
            [("512mb", 512 << 20), ("1g", 1 << 30), ("1.5KiB", 1536), ("7", 7), ("2 G", 2 << 30)];
        for (text, expected) in sizes {
            assert_eq!(bytes(text), Some(expected), "{text}");
        }
        let durations = [("1m30s", 90_000), ("1.5h", 5_400_000), ("20ms", 20), ("0", 0)];
        for (text, expected) in durations {
            assert_eq!(milliseconds(text), Some(expected), "{text}");
        }
        assert_eq!(milli("0.25"), Some(250));
        for text in ["", "x", "1x", "-1", "1e99", "."] {
            assert_eq!((bytes(text), milliseconds(text)), (None, None), "{text}");
        }
        assert_eq!((milliseconds("10"), milli("NaN")), (None, None));
    }
}
