//! Why a key of the Compose specification is ignored.

const SWARM: &str = "only Swarm reads it; Docker Compose ignores it too";

/// `None`: there is nothing to add, or the key is misspelt.
pub(super) fn of(key: &str) -> Option<&'static str> {
    Some(match key {
        "deploy.labels"
        | "deploy.endpoint_mode"
        | "deploy.rollback_config"
        | "deploy.placement.preferences"
        | "deploy.resources.reservations.generic_resources"
        | "deploy.update_config.failure_action"
        | "deploy.update_config.monitor"
        | "deploy.update_config.max_failure_ratio" => SWARM,
        "develop" => "only `docker compose watch` reads it",
        "attach" => "services always run detached",
        "cgroup_parent" => "the container runs in the cgroup of its task",
        "cpuset" => "the container may use every CPU; limit it with `cpus`",
        "oom_kill_disable" => "a container that exceeds its memory limit is killed",
        "mac_address" | "networks.mac_address" => "Docker chooses the address",
        _ if key.starts_with("command: ") || key.starts_with("entrypoint: ") => {
            "no shell reads the line, in Docker Compose neither; write sh -c \"...\""
        }
        _ if key.starts_with("build.") => "if the image needs it, run `docker compose build` first",
        _ => return None,
    })
}
