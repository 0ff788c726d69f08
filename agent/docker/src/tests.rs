//! Specifications for this crate's tests.

use headroom_agent_runtime::containers::{ContainerSpec, docker::DockerSpec};

pub(crate) fn docker(image: &str) -> DockerSpec {
    DockerSpec { image: image.into(), ..DockerSpec::default() }
}

pub(crate) fn spec() -> ContainerSpec {
    let stored = serde_json::json!({
        "id": "c1", "agent": "a1", "framework": "f1", "task": "t1", "name": "t",
        "command": { "shell": "true" }, "class": "guaranteed",
        "request_cpus": 0.1, "memory_bytes": 1 << 20, "grace_ms": 1_000,
    });
    serde_json::from_value(stored).expect("a specification")
}
