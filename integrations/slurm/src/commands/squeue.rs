//! `squeue`: lists jobs that have not finished, or have just now.

mod steps;

use super::common;
use crate::{
    cluster::Cluster,
    error::{Error, print},
    job::{self, Filter, LISTED_S, Row, State},
    queue,
    request::CLUSTER_NAME,
    syntax::{
        columns::{Field, Format},
        hostlist,
        job_id::JobId,
        options::{Operands, Options, Table},
        time, values,
    },
};
use headroom_proto::v1::{JobRecord, ListJobsRequest};
use std::{cmp::Ordering, env, ffi::OsString};
use tokio::sync::OnceCell;

const USAGE: &str = "squeue [OPTIONS]";
const OPTIONS: Table = "
    jobs,j= user,users,u= me name,n= partition,partitions,p= states,t= nodelist,nodes,w= account,A= qos,q= clusters,M=
    format,o= Format,O= long,l noheader,h steps,s? array,r sort,S= all,a local start noconvert help,usage version,V";
const DEFAULT_FORMAT: &str = "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R";
const LONG_FORMAT: &str = "%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R";
const START_FORMAT: &str = "%.18i %.9P %.8j %.8u %.2t %.19S %.6D %20Y %R";
const NONE: &str = "(null)";

const fn field(
    letter: char,
    name: &'static str,
    header: &'static str,
    value: fn(&Row) -> String,
) -> Field<Row> {
    Field { letter, name, header, value }
}

fn or(text: &str, empty: &str) -> String {
    if text.is_empty() { empty } else { text }.to_owned()
}

static FIELDS: [Field<Row>; 31] = [
    field('i', "jobarrayid", "JOBID", Row::id_text),
    field('A', "jobid", "JOBID", |row| row.raw_id().to_string()),
    field('F', "arrayjobid", "ARRAY_JOB_ID", |row| row.id().number.to_string()),
    field('K', "arraytaskid", "ARRAY_TASK_ID", Row::indices_text),
    field('j', "name", "NAME", |row| row.job.summary.name.clone()),
    field('k', "comment", "COMMENT", |row| or(&row.job.summary.comment, NONE)),
    field('u', "username", "USER", |row| row.job.record.owner.clone()),
    field('a', "account", "ACCOUNT", |_| NONE.into()),
    field('q', "qos", "QOS", |_| NONE.into()),
    field('P', "partition", "PARTITION", |row| row.job.summary.partition().into()),
    field('t', "statecompact", "ST", |row| row.state.short().into()),
    field('T', "state", "STATE", |row| row.state.long().into()),
    field('r', "reason", "REASON", |row| row.reason().into()),
    field('R', "reasonlist", "NODELIST(REASON)", |row| match row.state {
        State::Pending | State::Failed | State::Timeout => format!("({})", row.reason()),
        _ => row.nodes().into(),
    }),
    field('N', "nodelist", "NODELIST", |row| row.nodes().into()),
    field('B', "batchhost", "EXEC_HOST", |row| or(row.node(), "n/a")),
    field('D', "numnodes", "NODES", |row| row.job.summary.nodes().to_string()),
    field('C', "numcpus", "CPUS", |row| row.job.summary.total().cpus.to_string()),
    field('m', "minmemory", "MIN_MEMORY", |row| values::memory(row.job.summary.memory_mib)),
    field('b', "tres-per-node", "TRES_PER_NODE", |row| match row.job.summary.gpus {
        0 => "N/A".into(),
        gpus => format!("gres:gpu:{gpus}"),
    }),
    field('M', "timeused", "TIME", |row| time::short(row.elapsed_s())),
    field('l', "timelimit", "TIME_LIMIT", |row| {
        if row.job.is_slurm() {
            time::limit(row.job.summary.time_limit_min, time::short)
        } else {
            "N/A".into()
        }
    }),
    field('L', "timeleft", "TIME_LEFT", |row| {
        match u64::from(row.job.summary.time_limit_min) * 60 {
            _ if !row.job.is_slurm() => "N/A".into(),
            0 => "UNLIMITED".into(),
            limit_s => time::short(limit_s.saturating_sub(row.elapsed_s())),
        }
    }),
    field('V', "submittime", "SUBMIT_TIME", |row| {
        time::point(Some(row.job.record.submitted_ms), "")
    }),
    field('S', "starttime", "START_TIME", |row| time::point(row.start_ms(), "N/A")),
    field('e', "endtime", "END_TIME", |row| time::point(row.end_ms(), "N/A")),
    field('Q', "prioritylong", "PRIORITY", |row| row.job.record.priority.to_string()),
    field('E', "dependency", "DEPENDENCY", Row::dependencies),
    field('Y', "schednodes", "SCHEDNODES", |row| {
        or(row.position.as_ref().map_or("", |it| &it.expected_nodes), NONE)
    }),
    field('Z', "workdir", "WORK_DIR", |row| row.job.directory()),
    field('o', "command", "COMMAND", |row| {
        or(row.job.spec.as_ref().map_or("", |it| &it.command), NONE)
    }),
];

pub(crate) async fn run(arguments: &[OsString], cluster: &Cluster) -> Result<u8, Error> {
    let options = common::parse(USAGE, &[OPTIONS], arguments, Operands::Anywhere)?;
    common::no_operands(&options)?;
    common::refuse_filters(&options, &["account", "qos"])?;
    common::check_partitions(&options, cluster).await?;
    let mut filter = Filter {
        ids: cluster.resolve(JobId::parse_all(options.list("jobs"))?).await?,
        users: common::users(&options),
        names: options.list("name"),
        partitions: options.list("partition"),
        states: State::parse_all(&options.list("states"))?,
        nodes: hostlist::expand(options.get("nodelist").unwrap_or_default())?,
        needs_usage: false,
    };
    if options.has("steps") {
        return steps::run(&options, filter, cluster).await;
    }
    let format = format(&options)?;
    let all = !filter.states.is_empty();
    if !all && options.has("start") {
        filter.states = vec![State::Pending.long()];
    } else if !all {
        filter.states = [State::Pending, State::Running, State::Completing].map(State::long).into();
    }
    let keys = sort_keys(options.get("sort"))?;
    let positions = OnceCell::new();
    // Scripts wait for an empty list, or cancel all that is in it. So other jobs than Slurm's need `--all`.
    let request =
        ListJobsRequest { with_requests: options.has("all"), ..request(&filter.ids, all) };
    let lines = list(cluster, request, async |records| {
        let mut jobs = filter.jobs(records);
        if format.has("Zo") {
            job::add_specs(cluster, &mut jobs).await?;
        }
        let rows = filter.rows(cluster, jobs).await?;
        let mut rows = if options.has("array") { rows } else { job::fold(rows) };
        if rows.iter().any(|row| row.state == State::Pending) {
            let ask = || queue::positions(cluster, &filter.ids, format.has("SY"), &filter.users);
            job::add_positions(&mut rows, positions.get_or_try_init(ask).await?);
        }
        Ok(rows.iter().map(|row| Line::of(row, &format, &keys)).collect())
    });
    let mut lines = lines.await?;
    lines.sort_by(|one, other| one.order(other, &keys));
    let mut out = String::new();
    if !options.has("noheader") {
        out.extend(options.has("clusters").then(|| format!("CLUSTER: {CLUSTER_NAME}\n")));
        format.header(&mut out);
    }
    out.extend(lines.iter().map(|line| line.text.as_str()));
    print(&out).map(|()| 0)
}

/// `all`: also those that have finished a moment ago.
pub(super) fn request(ids: &[JobId], all: bool) -> ListJobsRequest {
    ListJobsRequest {
        all: all || !ids.is_empty(),
        numbers: ids.iter().map(|id| id.number).collect(),
        finished_since_ms: time::now_ms().saturating_sub(LISTED_S * 1_000),
        ..ListJobsRequest::default()
    }
}

/// It is an error if a single job is unknown.
pub(super) async fn list<T>(
    cluster: &Cluster,
    request: ListJobsRequest,
    convert: impl AsyncFn(Vec<JobRecord>) -> Result<Vec<T>, Error>,
) -> Result<Vec<T>, Error> {
    let is_single = request.numbers.len() == 1;
    let convert = async |jobs: Vec<JobRecord>| match jobs.is_empty() && is_single {
        true => Err(Error::UnknownJob),
        false => convert(jobs).await,
    };
    cluster.map_jobs(request, convert).await
}

fn format(options: &Options) -> Result<Format<Row>, Error> {
    let own = env::var("SQUEUE_FORMAT").ok();
    match (options.get("Format"), options.get("format")) {
        (Some(long), None) => Format::parse_long(long, &FIELDS),
        (_, None) if options.has("start") => Format::parse(START_FORMAT, &FIELDS),
        (_, None) if options.has("long") => Format::parse(LONG_FORMAT, &FIELDS),
        (_, format) => Format::parse(format.or(own.as_deref()).unwrap_or(DEFAULT_FORMAT), &FIELDS),
    }
}

/// A field, and whether its order is descending.
type SortKey = (&'static Field<Row>, bool);

/// Letters of fields, as in `P,-i`.
fn sort_keys(keys: Option<&str>) -> Result<Vec<SortKey>, Error> {
    let keys = keys.into_iter().flat_map(|keys| keys.split(',')).map(|key| {
        let letter = key.trim_start_matches(['+', '-']);
        let field = FIELDS.iter().find(|field| letter.starts_with(field.letter));
        let field =
            field.ok_or_else(|| Error::Usage(format!("Invalid sort specification: {key}")))?;
        Ok((field, key.starts_with('-')))
    });
    keys.collect()
}

/// All that is kept of a row.
struct Line {
    text: String,
    /// One for each sort key.
    values: Vec<(u64, String)>,
    /// Orders the lines if there is no key: the partition, the state, and the position in the queue.
    group: (bool, State, u32),
}

impl Line {
    fn of(row: &Row, format: &Format<Row>, keys: &[SortKey]) -> Self {
        let value = |(field, _): &SortKey| match field.letter {
            'i' | 'A' | 'F' => (row.id().number, format!("{:010}", row.index.unwrap_or(u32::MAX))),
            'C' => (row.job.summary.total().cpus.into(), String::new()),
            'm' => (row.job.summary.memory_mib, String::new()),
            'Q' => (row.job.record.priority.abs_diff(i32::MIN).into(), String::new()),
            'M' => (row.elapsed_s(), String::new()),
            _ => (0, (field.value)(row)),
        };
        let mut text = String::with_capacity(96);
        format.row(&mut text, row);
        Self {
            text,
            values: keys.iter().map(value).collect(),
            group: (
                row.job.summary.is_lent,
                row.state,
                row.position.as_ref().map_or(u32::MAX, |it| it.rank),
            ),
        }
    }

    fn order(&self, other: &Self, keys: &[SortKey]) -> Ordering {
        let pairs = self.values.iter().zip(&other.values).zip(keys);
        let orders = pairs.map(|((a, b), (_, is_down))| if *is_down { b.cmp(a) } else { a.cmp(b) });
        orders.reduce(Ordering::then).unwrap_or(self.group.cmp(&other.group))
    }
}
