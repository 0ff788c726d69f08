//! Texts without quotes, as YAML 1.1 understands them. Other readers of Compose files do that.

use super::node::{Node, Value};

/// Whether YAML takes the value for a number.
pub(super) fn is_number(node: &Node) -> bool {
    matches!(&node.value, Value::Text { text, plain: true } if text.parse::<f64>().is_ok())
}

/// `true` and its other spellings, for keys that are switches.
pub(super) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "y" | "1" => Some(true),
        "false" | "no" | "off" | "n" | "0" => Some(false),
        _ => None,
    }
}

/// A value as a program finds it in its environment: `True` is `true`, `1.10` is `1.1`, `010` is 8.
pub(super) fn canonical(text: &str) -> String {
    match text {
        "True" | "TRUE" => return "true".to_owned(),
        "False" | "FALSE" => return "false".to_owned(),
        _ => {}
    }
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) {
        return text.to_owned();
    }
    let number = text.replace('_', "");
    let (sign, digits) = match number.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", number.strip_prefix('+').unwrap_or(&number)),
    };
    let bases = [("0x", 16), ("0X", 16), ("0o", 8), ("0O", 8), ("0b", 2), ("0B", 2), ("0", 8)];
    let mut prefixed =
        bases.iter().filter_map(|(start, base)| Some((digits.strip_prefix(start)?, base)));
    // The longest prefix stands first.
    let whole = match prefixed.next() {
        Some((digits, base)) if !digits.is_empty() => u64::from_str_radix(digits, *base).ok(),
        _ => digits.parse::<u64>().ok(),
    };
    let is_decimal = digits.chars().all(|c| c.is_ascii_digit() || ".eE+-".contains(c));
    match (whole, digits.parse::<f64>()) {
        (Some(0), _) => "0".to_owned(),
        (Some(whole), _) => format!("{sign}{whole}"),
        (None, Ok(float)) if is_decimal && float.is_finite() => format!("{sign}{float}"),
        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_values() {
        for (text, expected) in [
            ("True", "true"),
            ("yes", "yes"),
            ("1.10", "1.1"),
            ("010", "8"),
            ("08", "8"),
            ("0x1F", "31"),
            ("1_000", "1000"),
            ("-5", "-5"),
            ("0", "0"),
            ("1.0.3", "1.0.3"),
            ("10:20", "10:20"),
            ("1e3", "1000"),
            ("-", "-"),
            ("+49 30", "+49 30"),
            ("2024-01-01", "2024-01-01"),
        ] {
            assert_eq!(canonical(text), expected, "{text}");
        }
    }
}
