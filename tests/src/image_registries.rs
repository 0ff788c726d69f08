//! The registries of `tests/images/registries.sh`, on the allocator's machine of the reference cluster.

use crate::{
    ReferenceCluster, Started,
    registry::{AUTH, HASH, USER},
};
use headroom_test_support::needs;
use std::path::Path;

/// They exit when this is dropped.
#[derive(Debug)]
pub struct ImageRegistries {
    _servers: Started,
}

impl ImageRegistries {
    /// Also starts the cluster, as [`ReferenceCluster::without_nodes`] does. Its nodes will take one registry for Docker
    /// Hub. On the laptop, `ann` has the functions of `tests/images/profile.sh`, and a login in `~/login`.
    #[must_use]
    pub fn start(installed: &[(&Path, &str)]) -> Option<(ReferenceCluster, Self)> {
        Self::for_nodes(2, installed)
    }

    /// As [`Self::start`], with machines for so many nodes.
    #[must_use]
    pub fn for_nodes(
        node_count: usize,
        installed: &[(&Path, &str)],
    ) -> Option<(ReferenceCluster, Self)> {
        needs!(Busybox, DockerRegistry, OpenSsl, Python, Skopeo, Umoci);
        let tests = [(Path::new(env!("CARGO_MANIFEST_DIR")), "/usr/local/src/tests")];
        let cluster = ReferenceCluster::new(node_count, &[&tests, installed].concat())?;
        let servers = cluster.operator().spawn(&format!(
            "echo '{USER}:{HASH}' > users; exec bash /usr/local/src/tests/images/registries.sh {AUTH}"
        ));
        cluster
            .operator()
            .until("for port in 443 5000 5001 5002; do : > /dev/tcp/localhost/$port; done");
        let authority = cluster.operator().out("cat authority.pem");
        for node in &cluster.nodes {
            node.shell("root").out(&format!(
                "echo {} registry-1.docker.io >> /etc/hosts; mount -t tmpfs own /etc/ssl/certs
                 echo '{authority}' > /etc/ssl/certs/ca-certificates.crt",
                cluster.allocator.address
            ));
        }
        // Only to push. The laptop reaches none of the other registries.
        cluster.laptop.shell("root").out("ip rule add ipproto 6 priority 1 dport 5000 lookup main");
        let login = serde_json::json!({"auths": {
            "allocator:5001": {"auth": AUTH},
            "https://index.docker.io/v1/": {"auth": AUTH},
        }});
        cluster.laptop.shell("ann").out(&format!(
            "echo . /usr/local/src/tests/images/profile.sh >> .profile; mkdir login; echo '{login}' > login/config.json"
        ));
        Some((cluster, Self { _servers: servers }))
    }

    /// With both nodes, the image `python:3.11`, and in `/usr/local/src` what `cargo xtask test images` has installed.
    ///
    /// # Panics
    /// No cluster can run here.
    #[must_use]
    pub fn with_python() -> (ReferenceCluster, Self) {
        let dirs = [
            ("PYTHON_IMAGE", "/usr/local/src/python"),
            ("PYTHON_CLIENT", "/usr/local/src/client"),
            ("OTHER_PYTHON", "/usr/local/src/other"),
        ]
        .map(|(name, path)| Some((std::env::var_os(format!("HEADROOM_{name}"))?, path)));
        let mut installed: Vec<_> =
            dirs.iter().flatten().map(|(dir, path)| (Path::new(dir), *path)).collect();
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        installed.push((&sources, "/usr/local/src/headroom"));
        let (mut cluster, registries) = Self::start(&installed).expect("this needs root");
        cluster
            .laptop
            .shell("ann")
            .out("cp -r /usr/local/src/python/oci .; push python library/python:3.11");
        cluster.claimed_cpus = 5;
        cluster.join_both("");
        (cluster, registries)
    }
}
