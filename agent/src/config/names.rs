//! Names in the settings that the allocator would refuse, and the agent with them, for ever.

use headroom_types::names::MAX_NAME_BYTES;
use std::collections::BTreeMap;

/// Maximum number of attributes of a node.
pub(crate) const MAX_ATTRIBUTES: usize = 128;

/// Checks the name of a node, by which people and frameworks choose it.
///
/// # Errors
/// Says what is wrong.
pub(crate) fn check_hostname(name: &str) -> Result<(), String> {
    if name.contains(char::is_whitespace) {
        return Err(format!("{name:?} has white space; a node's name is one word"));
    }
    check_name(name)
}

/// Checks a region or a zone.
///
/// # Errors
/// Says what is wrong.
pub(crate) fn check_name(name: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err("it is empty; write a name, or leave the setting out".into());
    }
    check_text(name)
}

/// Checks the texts by which frameworks select nodes.
///
/// # Errors
/// Says what is wrong.
pub(crate) fn check_attributes(attributes: &BTreeMap<String, String>) -> Result<(), String> {
    if attributes.len() > MAX_ATTRIBUTES {
        return Err(format!("{} are set, at most {MAX_ATTRIBUTES} can be", attributes.len()));
    }
    attributes.iter().flat_map(|(name, value)| [name, value]).try_for_each(|text| check_text(text))
}

fn check_text(text: &str) -> Result<(), String> {
    if text.len() > MAX_NAME_BYTES {
        let start: String = text.chars().take(40).collect();
        return Err(format!("{start:?}... has {} bytes, at most {MAX_NAME_BYTES} fit", text.len()));
    }
    if text.contains(char::is_control) {
        return Err(format!("{text:?} has a control character"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_allocator_would_refuse_is_refused_at_the_start() {
        for wrong in ["", "node 7", "node7\n", "n\u{7}", &"n".repeat(256)] {
            assert!(check_hostname(wrong).is_err(), "{wrong:?}");
        }
        assert_eq!(check_hostname("node-7.example.org"), Ok(()));
        assert!(check_name("").is_err() && check_name("rack 7").is_ok());
        let set = |text: &str| BTreeMap::from([("rack".to_owned(), text.to_owned())]);
        assert!(check_attributes(&set("")).is_ok() && check_attributes(&set("a\nb")).is_err());
    }
}
