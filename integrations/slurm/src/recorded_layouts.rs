//! Compares the layouts of jobs and steps with those that Debian's Slurm has given (`tests/slurm/layouts.txt`).

use crate::{
    directories::Needs,
    layout::{
        job::{self, JobLayout},
        step::{self, StepLayout, Wanted},
    },
    placement,
    request::{Request, tests::request},
    spec::{Bytes, JobSpec},
    submission,
};
use headroom_proto::v1::{DirectoryAccess, JobNode, ListJobNodesResponse, Resources};
use std::time::Duration;

const RECORD: &str = include_str!("../../../tests/slurm/layouts.txt");
const REFUSED: &str = "refused";
/// Slurm refuses some harmless combinations of these, and Headroom runs them.
const MORE_LENIENT: [&str; 7] =
    ["gpu", "mem", "-r", "-x", "-w node", "-m plane", "--ntasks-per-node"];

/// A layout as `layouts.sh` prints it, with the warnings; or the error.
type Answer = Result<(String, String), String>;

#[derive(Clone, Copy, Default)]
struct Bugs {
    in_job: Option<fn(&mut JobLayout)>,
    in_step: Option<fn(&mut StepLayout)>,
}

#[derive(Debug, Default)]
struct Tally {
    same: usize,
    both_refuse: usize,
    refused_by_name: usize,
    with_warning: usize,
    only_slurm_refuses: usize,
    silently_different: Vec<String>,
}

fn variable(spec: &JobSpec, name: &str) -> Option<String> {
    spec.environment.get(&Bytes::of(name)).map(|value| value.get().display().to_string())
}

fn warnings(request: &Request) -> String {
    request.warning_line("").unwrap_or_default()
}

fn submit(options: &str, bugs: Bugs) -> Result<(JobSpec, String), String> {
    let node = |hostname: &str| JobNode {
        hostname: hostname.to_owned(),
        connected: true,
        total: Some(Resources {
            cpus: 8.0,
            memory_mib: 16_000.0,
            gpus: 4.0,
            ..Resources::default()
        }),
        directory: Some(DirectoryAccess::default()),
        ..JobNode::default()
    };
    let nodes = vec![node("node1"), node("node2")];
    let cluster = ListJobNodesResponse { nodes, ..ListJobNodesResponse::default() };
    let mut request = request(options)?;
    let placement = placement::choose(&request, &cluster, (&Needs::default(), &[]), Duration::ZERO);
    let mut layout = placement.map_err(|error| error.to_string())?.layout;
    if let Some(bug) = bugs.in_job {
        bug(&mut layout);
    }
    request.warnings.extend(job::warnings(&request.shape, &layout));
    let mut spec = JobSpec::default();
    submission::add_layout(&mut spec, &request.shape, &layout);
    Ok((spec, warnings(&request)))
}

fn run_step(spec: &JobSpec, options: &str, bugs: Bugs) -> Answer {
    let inherited = variable(spec, "SLURM_DISTRIBUTION").map(|it| format!("-m {it}"));
    let mut request = request(&format!("{} {options}", inherited.unwrap_or_default()))?;
    let names = ["A", "B"].map(str::to_owned)[..spec.summary.nodes() as usize].to_vec();
    let tasks = variable(spec, "SLURM_NTASKS").map(|count| count.parse().unwrap());
    let job = spec.for_steps(names, 0, tasks);
    let wanted =
        Wanted { shape: &request.shape, named: &request.nodes, excluded: &request.excluded };
    let mut layout = step::lay_out(&job, wanted, &job.sizes).map_err(|error| error.to_string())?;
    if let Some(bug) = bugs.in_step {
        bug(&mut layout);
    }
    let counts: Vec<_> = layout.shares.iter().map(|share| share.tasks).collect();
    let mut ranks = vec![String::new(); counts.iter().sum::<u32>() as usize];
    for (position, share) in layout.shares.iter().enumerate() {
        // Without any option for GPUs, Slurm sets no variable, and all are visible.
        let is_selected = share.held.gpus > 0 || spec.gpus.is_some();
        let gpus = match (layout.gpus_per_task, layout.tasks_per_gpu) {
            (Some(each), _) => each.to_string(),
            (None, Some(_)) => "1".to_owned(),
            _ if is_selected => share.visible_gpus.to_string(),
            _ => String::new(),
        };
        for rank in request.shape.distribution.ranks(&counts, position) {
            ranks[rank as usize] = format!("{}{gpus}", job.nodes[share.node]);
        }
    }
    request.warnings.append(&mut layout.warnings);
    Ok((ranks.join(" "), warnings(&request)))
}

impl Tally {
    /// `context`: the job's line, or nothing. Returns whether both have run it in the same way.
    fn judge(&mut self, context: &str, line: &str, ours: &Answer) -> bool {
        let (options, slurms) = line.split_once(" => ").unwrap();
        let is_lenient = |word: &&str| {
            options.contains(word) || *word != "--ntasks-per-node" && context.contains(word)
        };
        let count = match ours {
            Ok((layout, _)) if layout == slurms => &mut self.same,
            Err(_) if slurms == REFUSED => &mut self.both_refuse,
            Err(error) if error.contains("--") => &mut self.refused_by_name,
            Ok((_, warnings)) if warnings.contains("--") => &mut self.with_warning,
            Ok(_) if slurms == REFUSED && MORE_LENIENT.iter().any(is_lenient) => {
                &mut self.only_slurm_refuses
            }
            _ => {
                self.silently_different.push(format!("{context}{line}, and not {ours:?}"));
                return false;
            }
        };
        *count += 1;
        ours.as_ref().is_ok_and(|(layout, _)| layout == slurms)
    }
}

fn compare(bugs: Bugs) -> Tally {
    let mut tally = Tally::default();
    let mut job = None;
    for line in RECORD.lines() {
        let (command, _) = line.split_once(" => ").unwrap();
        if let Some(options) = command.strip_prefix("sbatch") {
            let submitted = submit(options, bugs);
            let answer = submitted.clone().map(|(spec, warnings)| {
                let [tasks, cpus, count] =
                    ["SLURM_TASKS_PER_NODE", "SLURM_JOB_CPUS_PER_NODE", "SLURM_NTASKS"]
                        .map(|name| variable(&spec, name).unwrap_or("-".to_owned()));
                (format!("tasks {tasks} cpus {cpus} ntasks {count}"), warnings)
            });
            let is_same = tally.judge("", line, &answer);
            // What a warning says of the job holds for its steps too.
            let has_warning = answer.is_ok_and(|(_, warnings)| warnings.contains("warning"));
            job = if is_same && !has_warning {
                submitted.ok().map(|(spec, _)| (line, spec))
            } else {
                None
            };
        } else if let Some((context, spec)) = &job {
            let options = command.strip_prefix("  srun").unwrap();
            tally.judge(context, line, &run_step(spec, options, bugs));
        }
    }
    tally
}

#[test]
fn no_layout_differs_silently_from_that_of_slurm() {
    let mut tally = compare(Bugs::default());
    let different = std::mem::take(&mut tally.silently_different);
    println!("{tally:?}");
    assert!(different.is_empty(), "{}", different.join("\n"));
    // Refusals and warnings must not stand in for layouts.
    assert!(
        tally.same > 3_000 && (tally.refused_by_name + tally.with_warning) * 10 < tally.same,
        "{tally:?}"
    );
}

#[test]
fn the_comparison_finds_planted_bugs() {
    let in_jobs: [fn(&mut JobLayout); 2] =
        [|layout| layout.sizes.reverse(), |layout| layout.tasks = layout.tasks.or(Some(1))];
    let in_steps: [fn(&mut StepLayout); 3] = [
        |layout| layout.shares.reverse(),
        |layout| layout.shares[0].node = 0,
        |layout| layout.gpus_per_task = None,
    ];
    let in_jobs = in_jobs.map(|bug| Bugs { in_job: Some(bug), in_step: None });
    let in_steps = in_steps.map(|bug| Bugs { in_job: None, in_step: Some(bug) });
    for (number, bugs) in in_jobs.into_iter().chain(in_steps).enumerate() {
        assert!(!compare(bugs).silently_different.is_empty(), "bug {number} was not found");
    }
}
