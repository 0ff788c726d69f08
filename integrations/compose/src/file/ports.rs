//! Ports in all spellings: `80`, `8080:80`, `127.0.0.1:8080:80/udp`, `[::1]::80`, ranges and maps.

use super::{
    error::Error,
    fields::{Fields, Unread},
    node::{Node, Value},
    project::{HostPorts, Port},
};

const EXPECTED: &str = "HOST:CONTAINER, such as 8080:80, with ports from 1 to 65535";

pub(super) fn read(service: &mut Fields, unread: &mut Unread) -> Result<Vec<Port>, Error> {
    let Some(node) = service.take("ports") else { return Ok(Vec::new()) };
    let mut ports = Vec::new();
    for item in node.into_list("ports")? {
        match &item.value {
            Value::Text { text, .. } => {
                ports.extend(short(text).ok_or_else(|| item.wrong("ports", EXPECTED))?);
            }
            _ => ports.push(long(item, unread)?),
        }
    }
    // Several files can name the same port.
    let mut seen = std::collections::BTreeSet::new();
    ports.retain(|port| seen.insert(port.clone()));
    Ok(ports)
}

fn short(text: &str) -> Option<Vec<Port>> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = protocol.to_ascii_lowercase();
    if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
        return None;
    }
    let mut parts = ports.rsplitn(3, ':');
    let (target, published) = (range(parts.next()?)?, parts.next().filter(|part| !is_any(part)));
    let address = parts.next().map(|address| address.trim_matches(['[', ']']).to_owned());
    let published = match published {
        Some(published) => Some(range(published)?),
        None => None,
    };
    let count = |ports: HostPorts| ports.last - ports.first;
    // A range of the host is one for each port of the container, or a choice for a single one.
    let published_of = |offset: u16| match published {
        Some(ports) if count(target) > 0 => {
            let port = ports.first + offset;
            Some(HostPorts { first: port, last: port })
        }
        published => published,
    };
    if count(target) > 0 && published.is_some_and(|ports| count(ports) != count(target)) {
        return None;
    }
    let port = |offset| Port {
        target: target.first + offset,
        published: published_of(offset),
        address: address.clone().filter(|address| !address.is_empty()),
        protocol: protocol.clone(),
    };
    Some((0..=count(target)).map(port).collect())
}

/// Whether the host's port is left open.
fn is_any(published: &str) -> bool {
    matches!(published, "" | "0")
}

pub(super) fn range(text: &str) -> Option<HostPorts> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
    (0 < first && first <= last).then_some(HostPorts { first, last })
}

fn long(node: Node, unread: &mut Unread) -> Result<Port, Error> {
    let wrong = node.wrong("ports", "`target` too: the container's port");
    let mut fields = Fields::new(node, "ports.")?;
    let target = fields.parsed("target", "a port from 1 to 65535", |text| {
        text.parse().ok().filter(|port| *port > 0)
    })?;
    let protocol = fields.word("protocol")?.map_or("tcp".to_owned(), |name| name.to_lowercase());
    // All ports are published alike, and a name changes nothing.
    fields.skip(&["mode", "name", "app_protocol"]);
    fields.skip_if("published", is_any);
    let port = Port {
        target: target.ok_or(wrong)?,
        published: fields.parsed("published", "a port or a range, such as 8000-8010", range)?,
        address: fields.word("host_ip")?,
        protocol,
    };
    fields.close(unread);
    Ok(port)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn print(text: &str) -> Option<Vec<String>> {
        let port = |port: Port| {
            let published = port.published.map(|ports| format!("{}-{}", ports.first, ports.last));
            let address = port.address.unwrap_or_default();
            format!("{address}|{}|{}/{}", published.unwrap_or_default(), port.target, port.protocol)
        };
        Some(short(text)?.into_iter().map(port).collect())
    }

    #[test]
    fn all_spellings() {
        for (text, expected) in [
            ("80", &["||80/tcp"][..]),
            ("0:80", &["||80/tcp"]),
            ("2222:22", &["|2222-2222|22/tcp"]),
            ("127.0.0.1:53:53/UDP", &["127.0.0.1|53-53|53/udp"]),
            ("[::1]:1:2", &["::1|1-1|2/tcp"]),
            ("127.0.0.1::80", &["127.0.0.1||80/tcp"]),
            ("7-8:17-18", &["|7-7|17/tcp", "|8-8|18/tcp"]),
            ("7-8:17", &["|7-8|17/tcp"]),
            ("17-18", &["||17/tcp", "||18/tcp"]),
        ] {
            assert_eq!(print(text).expect("ports"), expected, "{text}");
        }
        for text in ["", "a", "70000", "1-2:3-5", "80/http", "9-8", "1:", "0"] {
            assert_eq!(print(text), None, "{text}");
        }
    }
}
