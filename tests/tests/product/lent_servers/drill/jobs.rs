//! The command that submits each kind of job, and the files that it must produce.

use std::net::SocketAddr;

use super::observations::{Files, JobKind};

pub(super) const TASK_SCRIPT: &str = include_str!("task.sh");
pub(super) const MAP_SCRIPT: &str = include_str!("../../../../python/drill_map.py");
const MAP_CALLS: usize = 4;

#[derive(Clone, Debug)]
pub(super) struct Submission {
    pub(super) name: String,
    /// It runs in an empty directory of the job's name, in the user's home.
    pub(super) command: String,
    /// By their paths in that directory.
    pub(super) expected: Files,
}

/// `source`: the stage before it in a pipeline.
pub(super) fn submission(
    kind: JobKind,
    name: String,
    steps: usize,
    witness: SocketAddr,
    source: Option<&Submission>,
) -> Submission {
    let run = |verb: &str, steps: usize| {
        format!(
            "headroom {verb} --name {name} --upload ../task.sh -- bash task.sh {witness} {name} {steps}"
        )
    };
    let lines = |task: u32, steps: usize| -> String {
        (0..steps).map(|step| format!("{name} {task} {step:04096}\n")).collect()
    };
    let one_file = |text: String| Files::from([("out".to_owned(), text)]);
    let files_of = |tasks: &[u32]| -> Files {
        tasks.iter().map(|task| (format!("{task}/out"), lines(*task, steps))).collect()
    };
    let (command, expected) = match (kind, source) {
        (JobKind::Single, _) => (run("run --queue -o out", steps), one_file(lines(0, steps))),
        (JobKind::Array, _) => (run("run --array 1-3 -o out", steps), files_of(&[1, 2, 3])),
        (JobKind::Gang, _) => (run("gang -n 2 --queue -o out", steps), files_of(&[0, 1])),
        (JobKind::Pipeline, None) => (run("run --array 1-2 -o out", steps), files_of(&[1, 2])),
        (JobKind::Pipeline, Some(source)) => {
            let mut command = run(&format!("run --input-from {} -o out", source.name), steps);
            let mut text = String::new();
            for (path, input) in &source.expected {
                command += &format!(" {}/{path}", source.name);
                text += input;
            }
            (command, one_file(text + &lines(0, steps)))
        }
        (JobKind::Checkpointed, _) => (
            run("run --queue --checkpoint state --signal USR1@10s -o out", 2 * steps),
            one_file(lines(0, 2 * steps)),
        ),
        (JobKind::Cron, _) => {
            (run("run --cron '* * * * *' -o out", steps), one_file(lines(0, steps)))
        }
        (JobKind::Service, _) => (run("run --queue --restart", 0), Files::new()),
        (JobKind::Map, _) => {
            let line = |call| format!("{name} {call} ").repeat(20_000) + "\n";
            (
                format!(
                    "env PYTHONPATH=/usr/local/src/client PYTHONPYCACHEPREFIX=/tmp/$USER python3 ../map.py {witness} {name} {MAP_CALLS}"
                ),
                one_file((0..MAP_CALLS).map(line).collect()),
            )
        }
        (JobKind::Slurm, _) => (
            format!("sbatch --parsable --job-name {name} ../task.sh {witness} {name} {steps}"),
            one_file(lines(0, steps)),
        ),
        (JobKind::Foreground, _) => (run("run -o out", steps), one_file(lines(0, steps))),
    };
    Submission { name, command, expected }
}
