//! The `/etc/hosts` of a gang's tasks. Debian and Ubuntu give a node's own name the address 127.0.1.1, which a program
//! would tell the other nodes.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io,
    net::IpAddr,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

pub(super) const OF_NODE: &str = "/etc/hosts";

/// Writes it into `dir`. `None`: the node's will do.
pub(super) fn write(dir: &Path, hosts: &BTreeMap<String, String>) -> io::Result<Option<PathBuf>> {
    let Ok(of_node) = fs::read_to_string(OF_NODE) else { return Ok(None) };
    let Some(text) = merge(&of_node, hosts) else { return Ok(None) };
    let path = dir.join("hosts");
    fs::write(&path, text)?;
    fs::set_permissions(&path, Permissions::from_mode(0o644))?;
    Ok(Some(path))
}

fn is_remote(address: &str) -> bool {
    address.parse::<IpAddr>().is_ok_and(|ip| !ip.is_loopback())
}

/// An address that the operator has given a node stays, unless it is a loopback address.
fn merge(of_node: &str, hosts: &BTreeMap<String, String>) -> Option<String> {
    let short = |name: &str| name.split('.').next().unwrap_or(name).to_ascii_lowercase();
    let hosts =
        hosts.iter().filter(|(name, address)| is_remote(address) && short(name) != "localhost");
    // By short name: the address, and the names that need a new line.
    let mut added: BTreeMap<_, (&str, Vec<&str>)> = BTreeMap::new();
    let mut missing: BTreeMap<&str, &str> =
        hosts.map(|(name, address)| (&**name, &**address)).collect();
    for (name, address) in &missing {
        added.entry(short(name)).or_insert((address, Vec::new()));
    }
    let mut text = String::new();
    for line in of_node.lines() {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        let address = words.next().unwrap_or_default();
        let (moved, kept): (Vec<_>, Vec<_>) =
            words.partition(|name| !is_remote(address) && added.contains_key(&short(name)));
        for name in moved.iter().chain(&kept) {
            missing.remove(name);
        }
        if moved.is_empty() {
            text += &format!("{line}\n");
        } else if !kept.is_empty() {
            text += &format!("{address} {}\n", kept.join(" "));
        }
        for name in moved {
            added.entry(short(name)).and_modify(|(_, names)| names.push(name));
        }
    }
    let moved = added.values().filter(|(_, names)| !names.is_empty());
    let moved = moved.map(|(address, names)| format!("{address} {}\n", names.join(" ")));
    let missing = missing.iter().map(|(name, address)| format!("{address} {name}\n"));
    let lines: String = moved.chain(missing).collect();
    (!lines.is_empty()).then(|| text + &lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_get_addresses_that_others_reach() {
        let hosts = [("one", "10.0.0.1"), ("two", "10.0.0.2"), ("three", "10.0.0.3")];
        let hosts = hosts.map(|(name, address)| (name.to_owned(), address.to_owned())).into();
        let debian =
            "127.0.0.1 localhost one\n127.0.1.1\tone.example.org # own\n10.9.0.2 two # fast\n";
        let merged = "127.0.0.1 localhost\n10.9.0.2 two # fast\n10.0.0.1 one one.example.org\n10.0.0.3 three\n";
        assert_eq!(merge(debian, &hosts).as_deref(), Some(merged));
        assert_eq!(merge(merged, &hosts), None);
        let alone = [("one".to_owned(), "127.0.0.1".to_owned())].into();
        assert_eq!(merge(debian, &alone), None);
    }
}
