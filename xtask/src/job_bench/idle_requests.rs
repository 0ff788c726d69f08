//! An array whose tasks request four times the CPU time and the memory that they use.

use super::{
    Row, hyperqueue,
    node::{BORROWER, Node},
    ratios, row,
};
use anyhow::Result;

const TASKS_PER_CPU: u32 = 20;
/// Fills 256 MiB. Twenty times it then computes for 50 ms of CPU time, and sleeps for 150 ms.
const TASK: [&str; 3] = [
    "/usr/bin/python3",
    "-Sc",
    "import time
held = b'x' * (256 << 20)
for step in range(1, 21):
    while time.process_time() < step * 0.05: pass
    time.sleep(0.15)",
];

pub(super) fn measure(rounds: usize) -> Result<Vec<Row>> {
    let tasks = TASKS_PER_CPU * u32::try_from(std::thread::available_parallelism()?.get())?;
    let (mut theirs, mut ours) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let line = [&["--resource", "mem=1024", "--"][..], &TASK].concat();
        theirs.push(hyperqueue::seconds_for_array((tasks, "1"), &line)?);
        let line = [&BORROWER[..], &["--memory", "1GiB", "--"], &TASK].concat();
        ours.push(Node::start_lending()?.seconds_for_array("big", (tasks, "1"), &line)?);
    }
    let name = |who: &str| format!("{tasks} tasks that use a quarter, {who}");
    Ok(vec![
        row(name("lent / HyperQueue"), ratios(&ours, &theirs)),
        row(name("lent, s"), ours),
        row(name(&format!("{}, s", hyperqueue::version()?)), theirs),
    ])
}
