//! Many tasks on two nodes that share one large folder.

use super::{Row, node::Node, row};
use anyhow::{Result, ensure};
use headroom_harness::{cluster::Settings, daemon::Daemon, wait::wait_until, workspace::Workspace};
use std::{
    fs::{self, File},
    io::{self, Read as _},
};

const FILES: u64 = 100;
const FILE_BYTES: u64 = 1_000_000;

pub(super) fn measure(tasks: u32) -> Result<Vec<Row>> {
    let (node, other) = (Node::start(), Workspace::new());
    let (cluster, folder) = (&node.cluster, other.path().join("folder"));
    let settings = Settings::default().agent("hostname = \"second\"\n");
    let command = cluster.agent_command(&settings, "second", other.cgroups.parent());
    let _agent = Daemon::start(command, &other.path().join("agent.log"));
    wait_until("both nodes are there", || cluster.expect_success(&["nodes"]).contains("second"));
    fs::create_dir(&folder)?;
    for number in 0..FILES {
        let mut file = File::create(folder.join(number.to_string()))?;
        io::copy(&mut File::open("/dev/urandom")?.take(FILE_BYTES), &mut file)?;
    }
    let script = format!("test $(cat [0-9]* | wc -c) = {}", FILES * FILE_BYTES);
    let folder = folder.to_string_lossy();
    let flags = ["--dir", &folder, "--memory", "256MiB", "--", "sh", "-c", &script];
    let seconds = node.seconds_for_array("shared", tasks, &flags)?;
    let caches =
        ["agent", "second"].map(|name| cluster.workspace.state().join(name).join("meta/inputs"));
    ensure!(caches.iter().all(|cache| cache.is_dir()), "one of the nodes has run no task");
    let sent = cluster.allocator().log().matches("sending an input file").count();
    Ok(vec![
        row(format!("{tasks} tasks that read a folder of 100 MB, s"), vec![seconds]),
        row("times that it was sent to the two nodes", vec![sent as f64]),
    ])
}
