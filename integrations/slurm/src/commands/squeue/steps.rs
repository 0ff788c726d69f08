//! `squeue --steps`. Only a job's first node knows its steps, so this lists those of the jobs that the caller may enter.

use crate::{
    cluster::{Cluster, login, task_id},
    error::{Error, note, print},
    job::{Filter, Row, State},
    node::{
        self,
        job_dir::JobDir,
        step_list::{self, RunningStep},
    },
    syntax::{
        columns::{Field, Format},
        options::Options,
        time,
    },
};
use headroom_proto::v1::ListJobsRequest;
use tokio::sync::mpsc;

const DEFAULT_FORMAT: &str = "%.15i %.8j %.9P %.8u %.9M %N";

struct Line {
    /// With the job's, as in `12.0`.
    id: String,
    name: String,
    partition: &'static str,
    user: String,
    nodes: String,
    tasks: u32,
    started_ms: u64,
}

static FIELDS: [Field<Line>; 8] = [
    Field { letter: 'i', name: "stepid", header: "STEPID", value: |it| it.id.clone() },
    Field { letter: 'j', name: "stepname", header: "NAME", value: |it| it.name.clone() },
    Field { letter: 'P', name: "partition", header: "PARTITION", value: |it| it.partition.into() },
    Field { letter: 'u', name: "username", header: "USER", value: |it| it.user.clone() },
    Field { letter: 'N', name: "nodes", header: "NODELIST", value: |it| it.nodes.clone() },
    Field { letter: 'A', name: "numtasks", header: "TASKS", value: |it| it.tasks.to_string() },
    Field {
        letter: 'S',
        name: "starttime",
        header: "START_TIME",
        value: |it| time::point(Some(it.started_ms), ""),
    },
    Field {
        letter: 'M',
        name: "timeused",
        header: "TIME",
        value: |it| time::short(time::now_ms().saturating_sub(it.started_ms) / 1_000),
    },
];

pub(super) async fn run(
    options: &Options,
    filter: Filter<'_>,
    cluster: &Cluster,
) -> Result<u8, Error> {
    let format = match (options.get("Format"), options.get("format")) {
        (Some(long), None) => Format::parse_long(long, &FIELDS)?,
        (_, format) => Format::parse(format.unwrap_or(DEFAULT_FORMAT), &FIELDS)?,
    };
    let filter = Filter { states: vec![State::Running.long()], ..filter };
    let numbers = filter.ids.iter().map(|id| id.number).collect();
    let jobs = filter.jobs(cluster.jobs(ListJobsRequest { numbers, ..Default::default() }).await?);
    let selected = options.list("steps");
    let mut out = String::new();
    if !options.has("noheader") {
        format.header(&mut out);
    }
    for row in filter.rows(cluster, jobs).await? {
        let line = |step: &str, name: &str, nodes: &str, tasks, started_ms| Line {
            id: format!("{}.{step}", row.id()),
            name: name.to_owned(),
            partition: row.job.summary.partition(),
            user: row.job.record.owner.clone(),
            nodes: nodes.to_owned(),
            tasks,
            started_ms,
        };
        let steps = steps_of(&row, cluster).await?;
        let lines = steps.iter().map(|it| {
            line(&it.number.to_string(), &it.name, &it.nodes.join(","), it.tasks, it.started_ms)
        });
        let batch =
            line("batch", "batch", row.node(), 1, row.started_ms().unwrap_or_else(time::now_ms));
        for line in lines.chain([batch]) {
            if selected.is_empty() || selected.contains(&line.id.as_str()) {
                format.row(&mut out, &line);
            }
        }
    }
    print(&out).map(|()| 0)
}

async fn steps_of(row: &Row, cluster: &Cluster) -> Result<Vec<RunningStep>, Error> {
    if let Some(dir) = JobDir::of_job(row.id())? {
        return Ok(step_list::all(&dir));
    }
    if row.job.summary.login != login() {
        return Ok(Vec::new());
    }
    let job = &row.job.record;
    let argv = node::command(node::LIST_STEPS, []);
    match cluster
        .exec(&job.framework_id, &task_id(job, row.index, 0), argv, mpsc::channel(1).1)
        .await
    {
        Ok(json) => Ok(serde_json::from_slice(&json).unwrap_or_default()),
        // It may be starting, or have finished meanwhile.
        Err(error) => {
            note(&format!("squeue: warning: cannot list the steps of job {}: {error}", row.id()));
            Ok(Vec::new())
        }
    }
}
