//! The attributes of nodes, with the types that Mesos' agents read in their setting `--attributes`.

use headroom_proto::mesos::v1::{Attribute, value};
use serde_json::Value;

pub(crate) fn attribute((name, text): (&String, &String)) -> Attribute {
    let of = |kind: value::Type| Attribute {
        name: name.clone(),
        r#type: kind.into(),
        ..Attribute::default()
    };
    if let Some(value) = scalar(text) {
        let scalar = Some(value::Scalar { value });
        return Attribute { scalar, ..of(value::Type::Scalar) };
    }
    if let Some(range) = ranges(text) {
        let ranges = Some(value::Ranges { range });
        return Attribute { ranges, ..of(value::Type::Ranges) };
    }
    Attribute { text: Some(value::Text { value: text.clone() }), ..of(value::Type::Text) }
}

/// The value for the legacy endpoints: a number, or text.
pub(crate) fn legacy_value(text: &str) -> Value {
    scalar(text).map_or_else(|| text.into(), Value::from)
}

fn scalar(text: &str) -> Option<f64> {
    text.trim().parse().ok().filter(|value: &f64| value.is_finite() && *value >= 0.0)
}

/// Reads `[1-3, 7-9]`.
fn ranges(text: &str) -> Option<Vec<value::Range>> {
    let inner = text.trim().strip_prefix('[')?.strip_suffix(']')?;
    let range = |text: &str| {
        let (begin, end) = text.split_once('-')?;
        Some(value::Range { begin: begin.trim().parse().ok()?, end: end.trim().parse().ok()? })
    };
    inner.split(',').map(range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_the_types_of_mesos() {
        let read = |text: &str| attribute((&"a".to_owned(), &text.to_owned()));
        assert_eq!(read("8").scalar.map(|scalar| scalar.value), Some(8.0));
        let ranges = read("[1-3, 7-9]").ranges.expect("ranges").range;
        assert_eq!(ranges[1], value::Range { begin: 7, end: 9 });
        for text in ["r7", "8a", "-1", "nan", "inf", "", "[1-x]", "[a]"] {
            assert_eq!(read(text).text.map(|text| text.value).as_deref(), Some(text), "{text}");
        }
        assert_eq!((legacy_value("8"), legacy_value("r7")), (8.0.into(), "r7".into()));
    }
}
