//! Tells by its path whose a cgroup is, if Headroom did not make it: a service, a login, a container, a
//! pod or a virtual machine. The paths are those of systemd, Docker, Podman, Kubernetes, LXC and libvirt.

/// What started a program, as operators see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OwnerKind {
    /// A unit of systemd.
    Service,
    /// All that a user has started.
    Login,
    /// Of Docker, Podman or LXC.
    Container,
    /// Of Kubernetes.
    Pod,
    /// A virtual machine.
    Machine,
    /// Somebody else's cgroup.
    Other,
}

/// An owner, as its cgroup calls it. A login has the user's number, a container its id, a pod its UID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner {
    pub kind: OwnerKind,
    pub name: String,
}

/// Cgroups that only hold those of owners.
const PARENTS: [&str; 14] = [
    "actions_job",
    "besteffort",
    "burstable",
    "docker",
    "guaranteed",
    "kubepods",
    "libpod_parent",
    "lxc",
    "lxc.payload",
    "machine",
    "podman",
    "system",
    "user",
    "containerd",
];
/// What container engines write before a container's id.
const CONTAINERS: [&str; 4] = ["docker-", "libpod-", "crio-", "cri-containerd-"];
/// Longer names are cut.
const MAX_NAME: usize = 80;

/// Whose the cgroup with this name is. `None`: it holds those of several owners.
#[must_use]
pub fn owner(name: &str) -> Option<Owner> {
    let name = &unescape(name);
    if let Some(uid) = pod(name) {
        return Some(of(OwnerKind::Pod, &uid));
    }
    let (stem, suffix) = name.rsplit_once('.').unwrap_or((name, ""));
    match suffix {
        "slice" => {
            let user = stem.strip_prefix("user-").filter(|user| is_number(user));
            user.map(|user| of(OwnerKind::Login, user))
        }
        "scope" => Some(scope(stem)),
        "service" => Some(of(OwnerKind::Service, stem)),
        _ if PARENTS.contains(&name.as_str()) => None,
        _ if is_container_id(name) => Some(of(OwnerKind::Container, name)),
        _ => Some(match name.strip_prefix("lxc.payload.") {
            Some(container) => of(OwnerKind::Container, container),
            None => of(OwnerKind::Other, name),
        }),
    }
}

/// Processes that somebody else than systemd has started.
fn scope(stem: &str) -> Owner {
    let container = CONTAINERS.iter().find_map(|engine| stem.strip_prefix(engine));
    if let Some(id) = container.filter(|id| is_container_id(id)) {
        return of(OwnerKind::Container, id);
    }
    // libvirt writes machine-qemu-3-NAME, systemd-nspawn machine-NAME.
    if let Some(machine) = stem.strip_prefix("machine-") {
        let numbered = machine.split_once('-').and_then(|(_, rest)| rest.split_once('-'));
        let name =
            numbered.filter(|(number, _)| is_number(number)).map_or(machine, |(_, name)| name);
        return of(OwnerKind::Machine, name);
    }
    of(OwnerKind::Other, stem)
}

/// The UID in `pod8d2f...` or `kubepods-burstable-pod8d2f_....slice`.
fn pod(name: &str) -> Option<String> {
    let stem = name.strip_suffix(".slice").unwrap_or(name);
    let uid = match stem.strip_prefix("kubepods-") {
        Some(rest) => rest.rsplit("pod").next().filter(|_| rest.contains("pod"))?,
        None => stem.strip_prefix("pod")?,
    };
    let uid = uid.replace('_', "-");
    let is_uid =
        uid.len() >= 32 && uid.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    is_uid.then_some(uid)
}

/// Whether an engine has given the name, as a container's number.
#[must_use]
pub fn is_container_id(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// A name for people: on one line, and not too long.
#[must_use]
pub fn printable(name: &str) -> String {
    name.chars().map(|c| if c.is_control() { '?' } else { c }).take(MAX_NAME).collect()
}

fn of(kind: OwnerKind, name: &str) -> Owner {
    Owner { kind, name: printable(name) }
}

/// systemd writes a byte that may not be in a unit's name as `\x2d`.
fn unescape(name: &str) -> String {
    let mut bytes = Vec::with_capacity(name.len());
    let mut rest = name.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let code = after.strip_prefix(b"x").and_then(|hex| std::str::from_utf8(hex.get(..2)?).ok());
        match code.and_then(|hex| u8::from_str_radix(hex, 16).ok()).filter(|_| *first == b'\\') {
            Some(byte) => {
                bytes.push(byte);
                rest = &after[3..];
            }
            None => {
                bytes.push(*first);
                rest = after;
            }
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use OwnerKind::{Container, Login, Machine, Other, Pod, Service};
    use proptest::prelude::*;

    const ID: &str = "4f1c0e6b7f0a4f1c0e6b7f0a4f1c0e6b7f0a4f1c0e6b7f0a4f1c0e6b7f0a4f1c";
    const UID: &str = "8d2f4a1e-0c3b-4d5e-9f60-718293a4b5c6";

    #[test]
    fn owners_have_the_names_that_their_operators_know() {
        let uid = UID.replace('-', "_");
        for (name, kind, known) in [
            ("nginx.service", Service, "nginx"),
            ("postgresql@15-main.service", Service, "postgresql@15-main"),
            ("user-1000.slice", Login, "1000"),
            ("init.scope", Other, "init"),
            (&format!("docker-{ID}.scope"), Container, ID),
            (&format!("cri-containerd-{ID}.scope"), Container, ID),
            (ID, Container, ID),
            (&format!("libpod-conmon-{ID}.scope"), Other, &format!("libpod-conmon-{ID}")),
            ("lxc.payload.web", Container, "web"),
            (r"machine-qemu\x2d3\x2dweb\x2d01.scope", Machine, "web-01"),
            (r"machine-fedora\x2d40.scope", Machine, "fedora-40"),
            (&format!("kubepods-burstable-pod{uid}.slice"), Pod, UID),
            (&format!("kubepods-pod{uid}.slice"), Pod, UID),
            (&format!("pod{UID}"), Pod, UID),
            ("ecs", Other, "ecs"),
            ("a\nb", Other, "a?b"),
        ] {
            let known = Owner { kind, name: known.chars().take(MAX_NAME).collect() };
            assert_eq!(owner(name), Some(known), "{name}");
        }
    }

    #[test]
    fn what_holds_several_owners_is_none() {
        for name in ["system.slice", "user.slice", "kubepods-burstable.slice", "kubepods", "docker"]
        {
            assert_eq!(owner(name), None, "{name}");
        }
    }

    proptest! {
        #[test]
        fn any_name_is_read(name in r"[a-z0-9.\\x-]{0,40}|.{0,40}") {
            let known = owner(&name);
            prop_assert!(known.is_none_or(|owner| !owner.name.chars().any(char::is_control)));
        }
    }
}
