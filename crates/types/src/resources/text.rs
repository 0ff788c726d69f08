//! Resources in Mesos' text form, such as `cpus:4;mem:1024;ports:[31000-32000]`. A role in
//! parentheses marks a reserved part: `cpus(web):2`.

use super::{AmountError, Amounts, Resources};
use crate::{kind::ResourceKind, ports::Ports};
use std::{collections::BTreeMap, fmt};
use thiserror::Error;

/// Maximum number of parts in a text.
pub const MAX_PARTS: usize = 1_024;

/// The reason why a text is invalid.
#[derive(Clone, Debug, Error, PartialEq)]
pub enum TextError {
    /// A part is not `name:value`.
    #[error("{0:?} is not NAME:VALUE; write resources as cpus:4;mem:1024;ports:[31000-32000]")]
    Part(String),
    /// The name of a resource is unknown.
    #[error("{0:?} is not a kind of resource; the kinds are {known} and ports", known = ResourceKind::NAMES.join(", "))]
    Kind(String),
    /// A value is neither a number nor a list of ranges.
    #[error("{name}: {value:?} is not {wanted}")]
    Value {
        /// The name of the resource.
        name: String,
        value: String,
        /// The expected form.
        wanted: &'static str,
    },
    /// An amount is out of range.
    #[error(transparent)]
    Amount(#[from] AmountError),
    /// Two parts contain the same port.
    #[error("ports: a port appears twice")]
    PortTwice,
    /// The text has more than [`MAX_PARTS`] parts.
    #[error("more than {MAX_PARTS} parts")]
    TooMany,
}

/// The resources in a text by role. `None` stands for unreserved resources, as does the role `*`.
///
/// # Errors
/// A part of the text is invalid; the error names it.
pub fn by_role(text: &str) -> Result<BTreeMap<Option<String>, Resources>, TextError> {
    let mut all: BTreeMap<Option<String>, Resources> = BTreeMap::new();
    let parts = text.split(';').map(str::trim).filter(|part| !part.is_empty());
    for (count, part) in parts.enumerate() {
        if count == MAX_PARTS {
            return Err(TextError::TooMany);
        }
        let wrong = || TextError::Part(part.chars().take(64).collect());
        let (name, value) = part.split_once(':').ok_or_else(wrong)?;
        let (name, role) = match name.trim().split_once('(') {
            Some((name, role)) => (name, role.strip_suffix(')').ok_or_else(wrong)?.trim()),
            None => (name.trim(), "*"),
        };
        let more = one(name.trim(), value.trim())?;
        let sum = all.entry((role != "*").then(|| role.to_owned())).or_default();
        *sum = sum.checked_plus(&more).ok_or(TextError::PortTwice)?;
    }
    Ok(all)
}

fn one(name: &str, value: &str) -> Result<Resources, TextError> {
    if name == "ports" {
        return Ok(Resources { amounts: Amounts::ZERO, ports: ports(value)? });
    }
    let kind = ResourceKind::named(name);
    let kind = kind.ok_or_else(|| TextError::Kind(name.chars().take(64).collect()))?;
    let number = value.parse().map_err(|_| bad(name, value, "a number"))?;
    Ok(Amounts::one(kind, number)?.into())
}

fn ports(value: &str) -> Result<Ports, TextError> {
    let wrong = || bad("ports", value, "a list of ranges such as [31000-32000,33000-33000]");
    let inner =
        value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).ok_or_else(wrong)?;
    let mut ranges = Vec::new();
    for range in inner.split(',').map(str::trim).filter(|range| !range.is_empty()) {
        let (first, last) = range.split_once('-').ok_or_else(wrong)?;
        match (first.trim().parse(), last.trim().parse()) {
            (Ok(first), Ok(last)) => ranges.push((first, last)),
            _ => return Err(wrong()),
        }
    }
    Ok(Ports::from_ranges(&ranges).ok_or(AmountError::Ports)?)
}

fn bad(name: &str, value: &str, wanted: &'static str) -> TextError {
    TextError::Value { name: name.to_owned(), value: value.chars().take(64).collect(), wanted }
}

/// Formats [`Resources`] in the form that [`by_role`] reads.
#[derive(Clone, Copy, Debug)]
pub struct AsText<'a>(pub &'a Resources);

impl fmt::Display for AsText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut between = "";
        for (amount, name) in self.0.amounts.units().into_iter().zip(ResourceKind::NAMES) {
            if amount > 0.0 {
                write!(f, "{between}{name}:{amount}")?;
                between = ";";
            }
        }
        if self.0.ports.is_empty() {
            return Ok(());
        }
        let ranges = self.0.ports.ranges().iter();
        let ranges: Vec<_> = ranges.map(|(first, last)| format!("{first}-{last}")).collect();
        write!(f, "{between}ports:[{}]", ranges.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kind::KINDS;
    use proptest::{array::UniformArrayStrategy, prelude::*};

    fn unreserved(text: &str) -> Resources {
        by_role(text).unwrap().remove(&None).unwrap()
    }

    #[test]
    fn mesos_text_form_is_read_and_written() {
        let text = "cpus:4;mem:1024.5;disk:10;gpus:2;ports:[31000-31009,32000-32000]";
        let all = unreserved(text);
        assert_eq!(all.amounts, Amounts::of(4_000, 1_024_500).with_disk(10_000).with_gpus(2_000));
        assert_eq!(all.ports.count(), 11);
        assert_eq!(AsText(&all).to_string(), text);
        assert_eq!(unreserved(" cpus(*) : 1 ; cpus:1 ;"), unreserved("cpus:2"));
        let split = by_role("cpus(web):2;cpus:1;mem(a/b):5").unwrap();
        let roles: Vec<_> = split.keys().map(|role| role.as_deref()).collect();
        assert_eq!(roles, [None, Some("a/b"), Some("web")]);
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, says) in [
            ("cpus", "not NAME:VALUE"),
            ("cpus(web:1", "not NAME:VALUE"),
            ("cpu:1", "\"cpu\" is not a kind"),
            ("cpus:two", "cpus: \"two\" is not a number"),
            ("cpus:-1", "cpus: -1 is negative"),
            ("mem:inf", "memory_mib: inf is not a number"),
            ("ports:31000", "not a list of ranges"),
            ("ports:[5-4]", "ends before it starts"),
            ("ports:[5-6];ports:[6-7]", "appears twice"),
        ] {
            let error = by_role(text).unwrap_err().to_string();
            assert!(error.contains(says), "{text}: {error}");
        }
    }

    fn any_amounts() -> impl Strategy<Value = [u64; KINDS]> {
        UniformArrayStrategy::new(0u64..=1_000_000_000_000)
    }

    proptest! {
        #[test]
        fn no_text_makes_the_parser_panic(text in "(cpus|mem|ports|[a-z]{0,3})[:(;)\\[\\]0-9.,-]{0,24}") {
            let _ = by_role(&text);
        }

        #[test]
        fn a_formatted_text_is_read_back(amounts in any_amounts(), first in 0u16..9) {
            let ports = Ports::from_ranges(&[(first, 9), (11, 12)]).unwrap();
            let all = Resources { amounts: Amounts(amounts), ports };
            prop_assert_eq!(unreserved(&AsText(&all).to_string()), all);
        }
    }
}
