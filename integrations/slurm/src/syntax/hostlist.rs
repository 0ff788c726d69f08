//! Lists of nodes and of array indices, such as `a[08-10],b`.

use super::options::split_list;
use crate::error::Error;

const MAX_HOSTS: usize = 100_000;

pub(crate) fn expand(list: &str) -> Result<Vec<String>, Error> {
    let mut all = Vec::new();
    for pattern in split_list(list).flat_map(str::split_whitespace) {
        let invalid = || {
            Error::Usage(format!(
                "Invalid list, or more than {MAX_HOSTS} names: {}",
                pattern.escape_debug()
            ))
        };
        all.extend(expand_one(pattern, MAX_HOSTS - all.len()).ok_or_else(invalid)?);
    }
    Ok(all)
}

fn expand_one(mut pattern: &str, most: usize) -> Option<Vec<String>> {
    let mut names = vec![String::new()];
    while let Some((before, rest)) = pattern.split_once('[') {
        let (ranges, after) = rest.split_once(']')?;
        let mut numbers = Vec::new();
        for range in ranges.split(',') {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let span = first.parse::<u64>().ok()?..=last.parse().ok()?;
            let room = most / names.len();
            if span.is_empty()
                || span.end() - span.start() >= room.checked_sub(numbers.len())? as u64
            {
                return None;
            }
            numbers.extend(
                span.map(|number| format!("{before}{number:0width$}", width = first.len())),
            );
        }
        names = names
            .iter()
            .flat_map(|name| numbers.iter().map(move |it| format!("{name}{it}")))
            .collect();
        pattern = after;
    }
    (names.len() <= most).then(|| names.into_iter().map(|name| name + pattern).collect())
}

/// The reverse of [`expand`]. The names keep their order.
pub(crate) fn compress(names: &[String]) -> String {
    fn split(name: &str) -> (&str, &str) {
        name.split_at(name.trim_end_matches(|it: char| it.is_ascii_digit()).len())
    }
    let follows = |one: &&str, next: &&str| {
        let successor = one.parse::<u64>().ok().and_then(|number| number.checked_add(1));
        successor.is_some_and(|number| format!("{number:0width$}", width = one.len()) == **next)
    };
    let is_alike = |one: &String, next: &String| {
        let [one, next] = [one, next].map(|name| split(name));
        one.0 == next.0 && one.1.parse::<u64>().is_ok() && next.1.parse::<u64>().is_ok()
    };
    let groups = names.chunk_by(is_alike).map(|group| {
        let numbers: Vec<_> = group.iter().map(|name| split(name).1).collect();
        let runs = numbers.chunk_by(follows).map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            _ => run[0].to_owned(),
        });
        match group {
            [only] => only.clone(),
            _ => format!("{}[{}]", split(&group[0]).0, runs.collect::<Vec<_>>().join(",")),
        }
    });
    groups.collect::<Vec<_>>().join(",")
}

/// A count for each node, as in `2(x3),1`.
pub(crate) fn counts(counts: &[u32]) -> String {
    let runs = counts.chunk_by(|one, next| one == next).map(|run| match run.len() {
        1 => run[0].to_string(),
        length => format!("{}(x{length})", run[0]),
    });
    runs.collect::<Vec<_>>().join(",")
}

/// Ascending numbers, as in `1-3,7`.
pub(crate) fn ranges(numbers: &[u32]) -> String {
    let runs = numbers.chunk_by(|one, next| one + 1 == *next).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    runs.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_list_that_is_wrong_or_huge_is_refused_at_once() {
        for list in ["a[", "a[2-1]", "a[x]", "a[0-18446744073709551615]", "a[1-999][1-999]"] {
            assert!(expand(list).is_err(), "{list}");
        }
    }

    proptest! {
        #[test]
        fn a_compressed_list_has_the_same_names(names in proptest::collection::vec("[ab][019]{0,2}", 0..9)) {
            prop_assert_eq!(expand(&compress(&names)).ok(), Some(names));
        }

        #[test]
        fn ranges_expand_to_their_numbers(numbers in proptest::collection::btree_set(0_u32..200, 1..99)) {
            let numbers: Vec<_> = numbers.into_iter().collect();
            let names: Vec<_> = numbers.iter().map(|number| format!("n{number}")).collect();
            prop_assert_eq!(expand(&format!("n[{}]", ranges(&numbers))).ok(), Some(names));
        }
    }
}
