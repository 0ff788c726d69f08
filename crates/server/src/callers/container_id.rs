//! The IDs of confined containers, which name their framework.
//!
//! A container's cgroup is named after its ID. So the cgroup of a caller says whose task it is, from the
//! task's first instruction on and also while its agent is not connected. The ID stays a UUID: version 8 is
//! for custom contents (RFC 9562, section 5.8), and all other containers have version 4.

use headroom_types::ids::FrameworkId;

const DIGITS: usize = 32;
/// Docker names its own cgroups by IDs of this length.
const DOCKER_DIGITS: usize = 64;

/// The ID of a confined container of `framework`. It begins with the low 56 bits of `random`.
#[must_use]
pub fn confined_container_id(framework: FrameworkId, random: u64) -> String {
    let (r, f) = (format!("{random:016x}"), format!("{:016x}", framework.number()));
    format!("{}-{}-8{}{}-8{}-{}", &r[2..10], &r[10..14], &r[14..], &f[..1], &f[1..4], &f[4..])
}

/// The framework of the confined container whose ID ends a cgroup's name. systemd's names have a suffix, and
/// escape or drop the dashes.
pub(super) fn framework_in(cgroup: &str) -> Option<FrameworkId> {
    let name = cgroup.trim_end_matches(".slice").trim_end_matches(".scope");
    let name = name.replace("\\x2d", "").replace(['-', '_'], "");
    let digits = name.bytes().rev().take_while(u8::is_ascii_hexdigit).count();
    if !(DIGITS..DOCKER_DIGITS).contains(&digits) {
        return None;
    }
    let id = &name[name.len() - DIGITS..];
    let number = u64::from_str_radix(&[&id[15..16], &id[17..]].concat(), 16).ok()?;
    (&id[12..13] == "8" && &id[16..17] == "8").then(|| FrameworkId::from_number(number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn other_cgroups_name_no_framework() {
        let docker = format!("docker-{}.scope", "8".repeat(DOCKER_DIGITS));
        for name in ["", "guaranteed", "6f1c2a9e-3b7d-4c58-8e21-0a5d9c4b7e13", &docker, "größe"] {
            assert_eq!(framework_in(name), None, "{name}");
        }
    }

    proptest! {
        #[test]
        fn the_framework_is_read_back_from_every_spelling(number: u64, random: u64) {
            let framework = FrameworkId::from_number(number);
            let id = confined_container_id(framework, random);
            prop_assert_eq!(id.split('-').map(str::len).collect::<Vec<_>>(), [8, 4, 4, 4, 12]);
            let slice = |dash| format!("headroom-guaranteed-{}.slice", id.replace('-', dash));
            for name in [id.clone(), slice(""), slice("_"), slice("\\x2d")] {
                prop_assert_eq!(framework_in(&name), Some(framework));
            }
        }
    }
}
