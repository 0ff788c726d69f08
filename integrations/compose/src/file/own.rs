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
/// Keys of a container that a process does not miss.
const WITHOUT_EFFECT: &str = "
    cap_add cgroup container_name cpu_shares device_cgroup_rules devices domainname expose external_links hostname init
    ipc label_file labels links logging memswap_limit oom_score_adj pid platform privileged pull_policy shm_size
    stdin_open storage_opt tty userns_mode uts";
/// Those that would change what it does.
const NEEDS_CONTAINER: &str =
    "dns dns_opt dns_search extra_hosts group_add post_start stop_signal sysctls ulimits";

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
    for key in WITHOUT_EFFECT.split_whitespace() {
        service.ignore(key, "it is a setting of containers, and this service is a process", unread);
    }
    for key in NEEDS_CONTAINER.split_whitespace() {
        service.refuse(key, "a process would run without it; remove it, or use an image")?;
    }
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
