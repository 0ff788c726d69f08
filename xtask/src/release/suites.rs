//! What a release has to pass.

use crate::system::Tool;

pub(super) struct Suite {
    pub(super) name: &'static str,
    /// Of `cargo xtask`.
    pub(super) arguments: &'static str,
    /// Besides [`COMMON_TOOLS`].
    pub(super) tools: &'static [Tool],
    /// It needs one core and no idle machine, so two of its kind run at once.
    pub(super) is_parallel: bool,
}

/// What the tests' clusters and registries are made of.
pub(super) const COMMON_TOOLS: [Tool; 9] = [
    ("/usr/share/java/zookeeper.jar", "zookeeper"),
    ("busybox", "busybox-static"),
    ("docker", "docker.io"),
    ("docker-registry", "docker-registry"),
    ("dockerd", "docker.io"),
    ("javac", "openjdk-17-jdk-headless"),
    ("openssl", "openssl"),
    ("skopeo", "skopeo"),
    ("umoci", "umoci"),
];
const APT: Tool = ("apt-get", "apt");
const CONDA: Tool = ("micromamba", "");
const CPIO: Tool = ("cpio", "cpio");
const DEBOOTSTRAP: Tool = ("debootstrap", "debootstrap");
const GO: Tool = ("go", "golang-go");
const MAVEN: Tool = ("mvn", "maven");
const MKE2FS: Tool = ("mke2fs", "e2fsprogs");
const NPM: Tool = ("npm", "npm");
const QEMU: Tool = ("qemu-system-x86_64", "qemu-system-x86");

const fn alone(name: &'static str, arguments: &'static str, tools: &'static [Tool]) -> Suite {
    Suite { name, arguments, tools, is_parallel: false }
}

const fn parallel(name: &'static str, arguments: &'static str, tools: &'static [Tool]) -> Suite {
    Suite { name, arguments, tools, is_parallel: true }
}

/// In their order. `yarn` downloads Hadoop for later ones. Of the parallel ones, the longest come first.
pub(super) const SUITES: &[Suite] = &[
    alone("sources", "test sources", &[CONDA]),
    alone("packages", "test packages", &[DEBOOTSTRAP]),
    alone("upgrade", "test upgrade", &[]),
    alone("product", "test product", &[]),
    alone("python", "test python", &[]),
    alone("images", "test images", &[CONDA, DEBOOTSTRAP]),
    alone("compose", "test compose", &[CONDA]),
    alone("web-ui", "test page", &[NPM, ("chromium", "chromium")]),
    alone("prometheus", "test prometheus", &[APT]),
    alone("s3", "test s3", &[CONDA]),
    alone("store-sizes", "test store-sizes", &[CONDA]),
    alone("store-latency", "test store-latency", &[CONDA]),
    alone("mesos", "test mesos", &[GO, NPM]),
    alone("spark", "test spark", &[]),
    alone("spark4", "test spark4", &[]),
    alone("flink", "test flink", &[]),
    alone("yarn", "test yarn", &[MAVEN]),
    alone("mpi-and-ml", "test ml", &[]),
    alone("pytorch", "test pytorch", &[CONDA]),
    alone("slurm", "test slurm", &[APT, MAVEN]),
    alone("closed", "test closed", &[GO, MAVEN, NPM]),
    alone("lent", "test lent", &[GO, MAVEN, NPM]),
    alone("drill", "test drill", &[]),
    alone("failover", "test ha", &[GO, NPM]),
    alone("soak", "test soak", &[]),
    parallel("cgroup-v2", "vm", &[APT, CPIO, MKE2FS, QEMU]),
    parallel("production", "test production", &[DEBOOTSTRAP, MKE2FS, QEMU]),
    parallel("stock-server", "test stock-server", &[DEBOOTSTRAP, MKE2FS, QEMU]),
    parallel(
        "arm64",
        "test arm64",
        &[DEBOOTSTRAP, MKE2FS, ("qemu-system-aarch64", "qemu-system-arm")],
    ),
    parallel("fuzz", "test fuzz", &[("c++", "g++")]),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{test, test_server, test_slurm};

    #[test]
    fn no_suite_is_left_out() {
        // Other suites have all their tests.
        let repeated = [test_server::WORD, test_slurm::SHORT_WORD];
        for (word, _) in test::OWN.iter().filter(|(word, _)| !repeated.contains(word)) {
            assert!(SUITES.iter().any(|suite| suite.arguments == format!("test {word}")), "{word}");
        }
    }
}
