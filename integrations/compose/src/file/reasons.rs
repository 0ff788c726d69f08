//! What happens to a key of the Compose specification that nothing applies.

const SWARM: &str = "only Swarm reads it; Docker Compose ignores it too";
const CGROUP: &str = "the agent manages the container's cgroup";
const WINDOWS: &str = "it is for containers on Windows";

pub(super) enum Treatment {
    /// The service does the same without it. With the reason.
    Ignored(&'static str),
    /// With the reason and the next step.
    Refused(&'static str),
}

/// `None`: the specification has no such key, or not at this place.
pub(super) fn of(key: &str) -> Option<Treatment> {
    ignored(key).map(Treatment::Ignored).or_else(|| refused(key).map(Treatment::Refused))
}

fn ignored(key: &str) -> Option<&'static str> {
    Some(match key {
        "deploy.labels"
        | "deploy.endpoint_mode"
        | "deploy.rollback_config"
        | "deploy.placement.preferences"
        | "deploy.resources.reservations.generic_resources"
        | "deploy.update_config.failure_action"
        | "deploy.update_config.monitor"
        | "deploy.update_config.max_failure_ratio"
        | "configs.driver_opts"
        | "secrets.driver_opts" => SWARM,
        "develop" => "only `docker compose watch` reads it",
        "attach" => "services always run detached",
        "cgroup_parent" => "the container runs in the cgroup of its task",
        "cpuset" => "the container may use every CPU; limit it with `cpus`",
        "oom_kill_disable" => "a container that exceeds its memory limit is killed",
        "blkio_config" | "cpu_rt_period" | "cpu_rt_runtime" | "mem_swappiness" => CGROUP,
        "cpu_count" | "cpu_percent" | "credential_spec" | "isolation" | "build.isolation" => {
            WINDOWS
        }
        "mac_address" | "networks.mac_address" => "Docker chooses the address",
        "annotations" | "volumes.volume.labels" => "it only describes the object",
        "pull_refresh_after" => "it counts only with `pull_policy: refresh`",
        "volumes.bind" | "volumes.volume" | "volumes.tmpfs" | "volumes.image" => {
            "it is for another `type` of mount"
        }
        "build.cache_to" | "build.entitlements" | "build.extra_hosts" | "build.labels"
        | "build.network" | "build.privileged" | "build.provenance" | "build.sbom"
        | "build.shm_size" | "build.ssh" | "build.tags" | "build.ulimits" => {
            "if the image needs it, run `docker compose build` first"
        }
        _ => return None,
    })
}

fn refused(key: &str) -> Option<&'static str> {
    Some(match key {
        "pre_start" => "it would not run; make it a service that this one `depends_on`",
        "jobs" => "they would not run; submit each with `headroom run`",
        "provider" | "models" => {
            "only Docker Compose's plugins start it; use a service with an image"
        }
        "umask" => "files would get other permissions; call `umask` in the entrypoint",
        "use_api_socket" => "the socket would be missing; mount /var/run/docker.sock",
        "networks.driver_opts"
        | "networks.enable_ipv4"
        | "networks.gw_priority"
        | "networks.interface_name"
        | "networks.link_local_ips"
        | "networks.use_service_name_alias" => {
            "the container would have other interfaces, routes or names; remove it"
        }
        "gpus.driver"
        | "gpus.options"
        | "deploy.resources.reservations.devices.driver"
        | "deploy.resources.reservations.devices.options" => {
            "nodes offer only NVIDIA's GPUs, without options; name the device under `devices`"
        }
        _ => return None,
    })
}
