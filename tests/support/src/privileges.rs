//! Whether this process may create cgroups, mounts, networks and eBPF programs. Root in a container may not.

use std::fs;

const CAP_NET_ADMIN: u64 = 1 << 12;
const CAP_SYS_ADMIN: u64 = 1 << 21;

/// What it lacks, as the rest of a sentence that begins with "it".
#[must_use]
pub fn missing_privilege() -> Option<&'static str> {
    let read = |file| fs::read_to_string(format!("/proc/self/{file}")).unwrap_or_default();
    missing(&read("status"), &read("uid_map"), &read("mounts"))
}

/// Whether it lacks nothing. Otherwise this reports a skip.
#[must_use]
pub fn is_privileged() -> bool {
    missing_privilege().inspect(|reason| crate::skip::report_skip(reason)).is_none()
}

fn missing(status: &str, uid_map: &str, mounts: &str) -> Option<&'static str> {
    let field =
        |name, at| status.lines().find_map(|it| it.strip_prefix(name))?.split_whitespace().nth(at);
    let capabilities = field("CapEff:", 0).and_then(|hex| u64::from_str_radix(hex, 16).ok());
    let needed = CAP_NET_ADMIN | CAP_SYS_ADMIN;
    if field("Uid:", 1) != Some("0") {
        Some("needs root")
    } else if !uid_map.is_empty() && !uid_map.contains(&u32::MAX.to_string()) {
        Some("needs the machine's root, not that of a user namespace")
    } else if capabilities.is_none_or(|it| it & needed != needed) {
        Some("needs CAP_SYS_ADMIN and CAP_NET_ADMIN, which only a privileged container has")
    } else if !mounts.contains(" cgroup rw") && !mounts.contains(" cgroup2 rw") {
        Some("needs a writable cgroup file system")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_in_a_container_is_not_privileged() {
        let lacks = |uid, capabilities, ids, mode| {
            let status = format!("Uid:\t{uid}\t{uid}\nCapEff:\t{capabilities}\n");
            missing(
                &status,
                &format!("0 0 {ids}"),
                &format!("none /sys/fs/cgroup cgroup2 {mode} 0 0"),
            )
        };
        assert_eq!(lacks(0, "1ffffffffff", u32::MAX, "rw"), None);
        assert_eq!(lacks(1000, "0", u32::MAX, "rw"), Some("needs root"));
        assert!(
            lacks(0, "a80425fb", u32::MAX, "ro").is_some_and(|it| it.contains("CAP_SYS_ADMIN"))
        );
        assert!(
            lacks(0, "1ffffffffff", 65_536, "rw").is_some_and(|it| it.contains("user namespace"))
        );
        assert!(lacks(0, "1ffffffffff", u32::MAX, "ro").is_some_and(|it| it.contains("writable")));
    }
}
