//! Many tasks on two nodes that share one large folder.

use super::{Row, node::Node, ratios, row};
use anyhow::{Context as _, Result, ensure};
use headroom_harness::{cluster::Settings, daemon::Daemon, wait::wait_until, workspace::Workspace};
use std::{
    fs::{self, File},
    io::{self, Read as _},
};

const FILES: u64 = 100;
const FILE_BYTES: u64 = 1_000_000;

pub(super) fn measure(tasks: u32, rounds: usize) -> Result<Vec<Row>> {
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
    fs::write(folder.join("small"), "marker")?;
    let (small, folder) = (folder.join("small"), folder.to_string_lossy());
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let flags = ["--memory", "256MiB", "--", "grep", "-q", "marker"];
        let in_place = [&flags[..], &[small.to_str().context("a path")?]].concat();
        without.push(node.seconds_for_array("plain", (tasks, "1"), &in_place)?);
        let sent = [&["--dir", &folder], &flags[..], &["small"]].concat();
        with.push(node.seconds_for_array("shared", (tasks, "1"), &sent)?);
    }
    let caches =
        ["agent", "second"].map(|name| cluster.workspace.state().join(name).join("meta/inputs"));
    ensure!(caches.iter().all(|cache| cache.is_dir()), "one of the nodes has run no task");
    let sent = cluster.allocator().log().matches("sending an input file").count();
    Ok(vec![
        row("with the folder / without", ratios(&with, &without)),
        row(format!("{tasks} tasks that read a small file of a 100 MB folder, s"), with),
        row("the same without the folder, s", without),
        row("times that it was sent to the two nodes", vec![sent as f64]),
    ])
}
