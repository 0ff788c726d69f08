//! The life of Compose services on a real Docker: their data, their starts, and their replacement.

mod data;
mod redeploy;
mod starts;

use headroom_test_support::needs;
use headroom_tests::{Cluster, Docker, Done, IMAGE, Network, Settings, Started, can_run};
use std::fs;

/// A cluster of one node in a network of this thread's own, and the directory of the project `shop`.
struct Shop {
    cluster: Cluster,
    docker: Docker,
}

impl Shop {
    fn start(settings: Settings) -> Option<Self> {
        needs!(Iproute2);
        can_run().then(|| Network::new(0))?;
        let docker = Docker::start_bridged(&[])?;
        let cluster = Cluster::start_separately(&docker.settings(settings));
        fs::create_dir(cluster.workspace.path().join("shop")).expect("a directory");
        Some(Self { cluster, docker })
    }

    /// Writes the compose.yaml. `*base` has the image, and stops quickly.
    fn write(&self, text: &str) {
        let base = format!("x-base: &base {{image: '{IMAGE}', stop_grace_period: 100ms}}\n");
        let _ = self.cluster.workspace.write("shop/compose.yaml", &(base + text));
    }

    /// Runs `headroom` in the project's directory.
    fn headroom(&self, line: &[&str]) -> Done {
        let (mut command, dir) = (self.cluster.command(line), self.cluster.workspace.path());
        command.current_dir(dir.join("shop")).env("DOCKER_CONFIG", dir.join("login"));
        command.env("DOCKER_HOST", format!("unix://{}", self.docker.socket().display()));
        Started::new(command, dir).done()
    }

    fn ok(&self, line: &[&str]) -> String {
        let done = self.headroom(line);
        assert_eq!(done.code, 0, "{line:?}: {done:?}");
        done.out
    }

    /// `job run` fails, and says these words.
    fn refuses(&self, words: &str) -> String {
        let done = self.headroom(&["job", "run"]);
        assert!(done.code == 1 && done.err.contains(words), "{words:?}: {done:?}");
        done.err
    }

    fn read(&self, file: &str) -> String {
        let path = self.cluster.workspace.path().join("shop").join(file);
        fs::read_to_string(path).unwrap_or_default()
    }
}

/// The ID of the running container of a task.
fn container(docker: &Docker, task: &str) -> String {
    docker.run(&["ps", "--quiet", "--filter", &format!("label=headroom.task={task}")])
}
