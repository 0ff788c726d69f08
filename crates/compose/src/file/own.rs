//! The keys below `x-headroom`, which Docker Compose ignores.

use super::{
    error::Error,
    fields::{Fields, Unread},
    node::{Node, Value},
    resources::Network,
};
use std::collections::BTreeMap;

const KEY: &str = "x-headroom";
const PATH: &str = "x-headroom.";

/// Of the whole file.
pub(super) fn spread(file: &mut Fields, unread: &mut Unread) -> Result<bool, Error> {
    let Some(mut own) = file.below(KEY, PATH)? else { return Ok(false) };
    let spread = own.flag("spread")?;
    own.close(unread);
    Ok(spread)
}

/// The command of a service without an image: a line for the shell, or a list of words.
pub(super) fn process(
    service: &mut Fields,
    networks: &BTreeMap<String, Network>,
    unread: &mut Unread,
) -> Result<Option<Vec<String>>, Error> {
    let Some(mut own) = service.below(KEY, PATH)? else { return Ok(None) };
    let command = own.take("command");
    own.close(unread);
    let Some(node) = command else { return Ok(None) };
    refuse_confinement(service, networks)?;
    service.ignore("networks", "a process is on the network of its node", unread);
    if let Value::Text { text, .. } = &node.value {
        return Ok(Some(["/bin/sh", "-c", text].map(str::to_owned).to_vec()));
    }
    let words = node.into_list("command")?.into_iter().map(|word| word.into_text("command"));
    words.collect::<Result<_, _>>().map(Some)
}

/// Refuses the keys that would confine a container, because a process would run without them.
fn refuse_confinement(
    service: &mut Fields,
    networks: &BTreeMap<String, Network>,
) -> Result<(), Error> {
    const WHY: &str = "a process of the node cannot be confined so; remove it, or use an image";
    service.skip_if("network_mode", |mode| mode == "host");
    for key in [
        "network_mode",
        "read_only",
        "cap_drop",
        "security_opt",
        "pids_limit",
        "runtime",
        "pre_stop",
    ] {
        service.refuse(key, WHY)?;
    }
    let path = ["resources", "limits", "pids"];
    let pids = path.iter().fold(service.peek("deploy"), |node, key| match &node?.value {
        Value::Map(map) => map.get(*key),
        _ => None,
    });
    if let Some(pids) = pids {
        return Err(pids.place.refusal("deploy.resources.limits.pids", WHY));
    }
    let is_internal = |name: &str| networks.get(name).is_some_and(|network| network.internal);
    let has_internal = match service.peek("networks") {
        Some(Node { value: Value::Map(map), .. }) => map.keys().any(|name| is_internal(name)),
        _ => is_internal("default"),
    };
    if has_internal { Err(service.place.refusal("networks.internal", WHY)) } else { Ok(()) }
}
