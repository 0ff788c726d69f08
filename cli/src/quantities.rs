//! Parses several amounts in one argument, as for quotas and reservations: `cpus=2,memory=1GiB`.

use std::str::FromStr;

use headroom_proto::amounts::FIELDS;
use headroom_proto::v1::{Limit, Resources};

use crate::amount::{Cpus, Memory, cpus, memory};

/// Maximum number of GPUs on a node.
const MAX_GPUS: u32 = 1_000_000;

/// How people write a kind of resource.
struct Kind {
    names: &'static [&'static str],
    parse: fn(&str) -> Result<f64, String>,
    print: fn(f64) -> String,
}

/// In the order of the amounts in messages.
const KINDS: [Kind; FIELDS.len()] = [
    Kind {
        names: &["cpus"],
        parse: |text| text.parse().map(Cpus::cpus),
        print: |amount| format!("{} CPUs", cpus(amount)),
    },
    Kind {
        names: &["memory", "mem"],
        parse: |text| text.parse().map(Memory::mib),
        print: |amount| format!("{} memory", memory(amount)),
    },
    Kind {
        names: &["disk"],
        parse: |text| text.parse().map(Memory::mib),
        print: |amount| format!("{} disk", memory(amount)),
    },
    Kind { names: &["gpus"], parse: whole_gpus, print: |amount| format!("{amount} GPUs") },
];

fn whole_gpus(text: &str) -> Result<f64, String> {
    let gpus = text.parse().ok().filter(|gpus| (1..=MAX_GPUS).contains(gpus));
    gpus.map(f64::from).ok_or_else(|| "GPUs are given whole".into())
}

/// The given amounts, by kind.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Quantities([Option<f64>; FIELDS.len()]);

impl FromStr for Quantities {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut all = Quantities::default();
        for part in text.split(',').map(str::trim) {
            let (name, amount) = part.split_once('=').ok_or_else(|| {
                format!("{part:?} is not KIND=AMOUNT; write cpus=2,memory=1GiB,disk=5GiB,gpus=1")
            })?;
            let at = KINDS.iter().position(|kind| kind.names.contains(&name.trim()));
            let at = at.ok_or_else(|| {
                format!("{name:?} is none of {}", KINDS.map(|kind| kind.names[0]).join(", "))
            })?;
            let wrong = |problem: String| format!("{name}: {problem}");
            if all.0[at].replace((KINDS[at].parse)(amount).map_err(wrong)?).is_some() {
                return Err(wrong("appears twice".into()));
            }
        }
        Ok(all)
    }
}

/// Missing kinds are zero.
impl From<Quantities> for Resources {
    fn from(given: Quantities) -> Self {
        Resources::of(given.0.map(Option::unwrap_or_default))
    }
}

impl From<Quantities> for Limit {
    fn from(given: Quantities) -> Self {
        Limit::of(given.0)
    }
}

/// Formats amounts for people, without zeros.
pub(crate) fn resources(given: Option<&Resources>) -> String {
    let positive = |amount| Some(amount).filter(|amount| *amount > 0.0);
    let limit = given.map(|given| Limit::of(given.amounts().map(positive)));
    let mut text = self::limit(limit.as_ref());
    let ports: u32 = given.map_or(0, |given| {
        given.ports.iter().map(|range| range.last.saturating_sub(range.first) + 1).sum()
    });
    if ports > 0 {
        text = if text == "-" { String::new() } else { text + ", " };
        text += &format!("{ports} ports");
    }
    text
}

/// Formats limits for people.
pub(crate) fn limit(given: Option<&Limit>) -> String {
    let amounts = given.map(Limit::amounts).unwrap_or_default();
    let parts = KINDS.iter().zip(amounts).filter_map(|(kind, amount)| Some((kind.print)(amount?)));
    let parts: Vec<String> = parts.collect();
    if parts.is_empty() { "-".into() } else { parts.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn amounts_by_kind() {
        let all: Quantities = "cpus=2, memory=1GiB,disk=5GiB,gpus=1".parse().expect("a word");
        let resources = Resources::from(all);
        assert_eq!((resources.cpus, resources.memory_mib, resources.gpus), (2.0, 1024.0, 1.0));
        assert_eq!(super::resources(Some(&resources)), "2 CPUs, 1 GiB memory, 5 GiB disk, 1 GPUs");
        let limit = Limit::from("mem=64MiB".parse::<Quantities>().expect("a word"));
        assert_eq!((limit.cpus, limit.memory_mib), (None, Some(64.0)));
        assert_eq!(super::limit(Some(&limit)), "64 MiB memory");
        for text in
            ["", "cpus", "cpus=0", "cpus=1,cpus=2", "gpus=0.5", "ports=1", "memory=5", "cpus=-1"]
        {
            assert!(text.parse::<Quantities>().is_err(), "{text} was taken");
        }
    }

    proptest! {
        #[test]
        fn no_text_makes_the_parser_panic(text in "(cpus|mem|gpus)?[=,.0-9a-zA-Z-]{0,16}") {
            let _ = text.parse::<Quantities>();
        }
    }
}
