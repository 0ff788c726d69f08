//! Tests a disk that does not respond: only work that needs the registry waits for it.

use crate::support::{self, Server, config, hello, info, task};
use headroom_proto::v1;
use headroom_test_support::{needs, skip};
use std::{
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

/// A file system that can be frozen: each write then waits.
struct Disk(tempfile::TempDir);

impl Disk {
    fn mount() -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let (image, root) = (dir.path().join("image"), dir.path().join("root"));
        std::fs::File::create(&image).unwrap().set_len(64 << 20).unwrap();
        std::fs::create_dir(&root).unwrap();
        let (image, at) = (image.display().to_string(), root.display().to_string());
        let is_mounted =
            run(&["mkfs.ext4", "-q", "-F", &image]) && run(&["mount", "-o", "loop", &image, &at]);
        let disk = Self(dir);
        if is_mounted && disk.freeze(true) && disk.freeze(false) {
            return Some(disk);
        }
        skip!("no file system of our own can be frozen here; this needs root and loop devices");
        None
    }

    fn root(&self) -> std::path::PathBuf {
        self.0.path().join("root")
    }

    fn freeze(&self, on: bool) -> bool {
        freeze(&self.root(), on)
    }
}

fn freeze(root: &Path, on: bool) -> bool {
    run(&["fsfreeze", if on { "-f" } else { "-u" }, &root.display().to_string()])
}

fn run(command: &[&str]) -> bool {
    let [program, arguments @ ..] = command else { return false };
    let path = "/usr/sbin:/usr/bin:/sbin:/bin";
    let mut command = Command::new(program);
    command.args(arguments).env("PATH", path).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Also when the test fails: what waits for a frozen file system cannot even be killed.
        self.freeze(false);
        run(&["umount", "-l", &self.root().display().to_string()]);
    }
}

#[tokio::test]
async fn a_slow_commit_delays_only_what_rests_on_it() {
    needs!(E2fsprogs);
    let Some(disk) = Disk::mount() else { return };
    let server = Server::with(&config(&disk.root().join("state"))).await;
    let mut agent = server.agent(hello("n1")).await.unwrap();
    let mut framework = server.framework(info("f")).await.unwrap();
    let offer = framework.offer().await;

    assert!(disk.freeze(true));
    let mut operator = server.operator();
    let setting = tokio::spawn(async move {
        let name = "slow".to_owned();
        operator
            .set_role(v1::SetRoleRequest {
                name,
                weight: Some(3.0),
                opportunistic: None,
                gpu_shares: None,
            })
            .await
    });
    // Sent later, and answered earlier.
    tokio::time::sleep(Duration::from_millis(200)).await;
    framework.accept(&offer, vec![task("t")]).await.unwrap();
    let launch = agent.launch().await;
    agent.status(&launch, v1::TaskState::Finished, 0).await;
    assert_eq!(framework.update().await.state(), v1::TaskState::Finished);
    let rest = framework.offer().await;
    assert_eq!(rest.agent_id, agent.id);
    assert_eq!(support::get(server.running.address, "/metrics").await.0, 200);
    assert!(!setting.is_finished(), "it was answered before it was durable");

    // After a while reads wait no longer, and a warning says the reason.
    let cluster = server
        .until("a warning about the registry", |cluster| {
            cluster.warnings.iter().any(|warning| warning.contains("a commit to the registry"))
        })
        .await;
    assert!(cluster.roles.iter().any(|role| role.name == "slow"));
    assert!(disk.freeze(false));
    assert_eq!(setting.await.unwrap().unwrap().into_inner().weight, 3.0);
    server.until("all well again", |cluster| cluster.warnings.is_empty()).await;
    server.running.stop().await.unwrap();
}
