//! `sacct` lists jobs with their results, for as long as their records are kept. `sstat` has its fields for running ones.

use super::common;
use crate::{
    cluster::{Cluster, login},
    error::{Error, invalid, note, print},
    job::{self, Filter, Row, State},
    layout::shape::Size,
    request::CLUSTER_NAME,
    syntax::{
        columns::one_cell,
        hostlist,
        job_id::JobId,
        options::{Operands, Options, Table},
        time, values,
    },
};
use headroom_proto::v1::{JobState, ListJobsRequest, TaskAttempt, TimeUse};
use nix::unistd::Uid;
use std::{env, ffi::OsString};

const USAGE: &str = "sacct [OPTIONS]";
const OPTIONS: Table = "
    jobs,j= user,uid,u= allusers,a name= partition,r= state,s= nodelist,N= starttime,S= endtime,E= accounts,A=
    clusters,cluster,M= allclusters,L allocations,X format,fields,o= brief,b noheader,n parsable,p parsable2,P
    delimiter= array
    long,l duplicates,D units= noconvert helpformat,e help,usage,h version,V";
const DEFAULT_FORMAT: &str = "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode";
/// `--long`. A field with a width here is not measured, and stays empty.
const LONG_FORMAT: &str = "
    JobID JobIDRaw JobName Partition MaxVMSize%10 MaxVMSizeNode%14 MaxVMSizeTask%14 AveVMSize%10 MaxRSS MaxRSSNode
    MaxRSSTask%10 AveRSS MaxPages%8 MaxPagesNode%12 MaxPagesTask%14 AvePages%10 MinCPU MinCPUNode%10 MinCPUTask%10
    AveCPU NTasks AllocCPUS Elapsed State ExitCode AveCPUFreq%10 ReqCPUFreqMin%13 ReqCPUFreqMax%13 ReqCPUFreqGov%13
    ReqMem ConsumedEnergy%14 MaxDiskRead MaxDiskReadNode%15 MaxDiskReadTask%15 AveDiskRead MaxDiskWrite
    MaxDiskWriteNode%16 MaxDiskWriteTask%16 AveDiskWrite ReqTRES AllocTRES TRESUsageInAve%14 TRESUsageInMax%14
    TRESUsageInMaxNode%18 TRESUsageInMaxTask%18 TRESUsageInMin%14 TRESUsageInMinNode%18 TRESUsageInMinTask%18
    TRESUsageInTot%14 TRESUsageOutMax%15 TRESUsageOutMaxNode%19 TRESUsageOutMaxTask%19 TRESUsageOutAve%15
    TRESUsageOutTot%15";
const ALSO_UNMEASURED: &str = "AdminComment%14 UserCPU%10 SystemCPU%10 ConsumedEnergyRaw%17 Suspended%10 Reservation%20 SubmitLine%20 WCKey%10";
const SSTAT_USAGE: &str = "sstat [OPTIONS] -j JOBS";
const SSTAT_OPTIONS: Table = "
    jobs,j= allsteps,a format,fields,o= noheader,n parsable,p parsable2,P noconvert helpformat,e help,usage,h version,V";
const SSTAT_FORMAT: &str = "JobID,MaxRSS,MaxRSSNode,AveRSS,AveCPU,NTasks,MaxDiskRead,MaxDiskWrite";
const USAGE_PREFIXES: [&str; 4] = ["Max", "Ave", "Min", "TotalCPU"];
const UNITS: [&str; 5] = ["K", "M", "G", "T", "P"];
const MAX_WIDTH: i32 = 4_096;

/// A job's own line, or that of its batch script.
struct Line<'a> {
    row: &'a Row,
    is_batch: bool,
    /// A position in [`UNITS`].
    unit: Option<usize>,
}

impl Line<'_> {
    fn nodes(&self) -> u64 {
        if self.is_batch { 1 } else { self.row.job.summary.nodes().into() }
    }

    fn size(&self) -> Size {
        let summary = &self.row.job.summary;
        if self.is_batch { summary.sizes().next().unwrap_or_default() } else { summary.total() }
    }

    fn cpus(&self) -> u64 {
        self.size().cpus.into()
    }

    fn memory(&self, mib: f64, usual: String) -> String {
        let Some(unit) = self.unit else { return usual };
        let amount = mib / 1_024_f64.powi(unit as i32 - 1);
        format!("{amount:.*}{}", if amount.fract() == 0.0 { 0 } else { 2 }, UNITS[unit])
    }

    fn requested_memory(&self) -> String {
        let mib = self.size().memory_mib;
        self.memory(mib as f64, values::memory(mib))
    }

    fn step(&self) -> &'static str {
        if self.is_batch { ".batch" } else { "" }
    }

    /// Empty in the line of the batch script.
    fn of_job(&self, text: &str) -> String {
        if self.is_batch { "" } else { text }.to_owned()
    }

    fn state(&self) -> State {
        match self.row.state {
            State::Completing if self.row.job.record.state() == JobState::Cancelling => {
                State::Cancelled
            }
            State::Completing => State::Running,
            State::Timeout if self.is_batch => State::Cancelled,
            State::Failed if self.is_batch && self.row.exit.1 > 0 => State::Cancelled,
            state => state,
        }
    }

    /// Slurm has usage only in the lines of steps.
    fn measured(&self, text: impl FnOnce(&TaskAttempt) -> Option<String>) -> String {
        self.row.attempt.as_deref().filter(|_| self.is_batch).and_then(text).unwrap_or_default()
    }

    fn peak_memory(&self) -> String {
        self.measured(|it| {
            it.peak_memory_mib.map(|mib| self.memory(mib, format!("{:.0}K", mib * 1_024.0)))
        })
    }

    fn cpu_time(&self) -> String {
        let seconds = self.row.attempt.as_ref().and_then(|attempt| attempt.cpu_seconds);
        seconds.map(|seconds| time::long(seconds.round() as u64)).unwrap_or_default()
    }

    fn disk(&self, bytes: fn(&TimeUse) -> Option<u64>) -> String {
        self.measured(|it| {
            let mib = bytes(it.time_use.as_deref()?)? as f64 / f64::from(1 << 20);
            Some(self.memory(mib, format!("{mib:.2}M")))
        })
    }

    fn resources(&self) -> String {
        let gpus = match self.size().gpus {
            0 => String::new(),
            count => format!("gres/gpu={count},"),
        };
        format!("cpu={},{gpus}mem={},node={}", self.cpus(), self.requested_memory(), self.nodes())
    }
}

/// Its name, its width (negative: left-aligned), and its value.
type Field = (&'static str, i32, fn(&Line<'_>) -> String);

static FIELDS: [Field; 42] = [
    ("JobID", -12, |it| it.row.id_text() + it.step()),
    ("JobIDRaw", -12, |it| it.row.raw_id().to_string() + it.step()),
    (
        "JobName",
        10,
        |it| if it.is_batch { "batch".into() } else { it.row.job.summary.name.clone() },
    ),
    ("Comment", 14, |it| it.of_job(&it.row.job.summary.comment)),
    ("User", 9, |it| it.of_job(&it.row.job.record.owner)),
    ("Account", 10, |_| String::new()),
    ("QOS", 10, |_| String::new()),
    ("Cluster", 10, |_| CLUSTER_NAME.into()),
    ("Partition", 10, |it| it.of_job(it.row.job.summary.partition())),
    ("State", 10, |it| it.state().long().into()),
    ("Reason", 22, |it| it.of_job(it.row.reason())),
    ("ExitCode", 8, |it| format!("{}:{}", it.row.exit.0, it.row.exit.1)),
    ("NodeList", 15, |it| {
        if it.row.node().is_empty() {
            "None assigned"
        } else if it.is_batch {
            it.row.node()
        } else {
            it.row.nodes()
        }
        .into()
    }),
    ("NNodes", 8, |it| it.nodes().to_string()),
    ("AllocNodes", 10, |it| it.nodes().to_string()),
    ("AllocCPUS", 10, |it| it.cpus().to_string()),
    ("NCPUS", 10, |it| it.cpus().to_string()),
    ("ReqCPUS", 8, |it| it.cpus().to_string()),
    ("ReqMem", 10, |it| it.of_job(&it.requested_memory())),
    ("AllocTRES", 10, |it| it.resources()),
    ("ReqTRES", 10, |it| it.of_job(&it.resources())),
    ("Timelimit", 10, |it| it.of_job(&time::limit(it.row.job.summary.time_limit_min, time::long))),
    ("Submit", 19, |it| time::point(Some(it.row.job.record.submitted_ms), "")),
    ("Start", 19, |it| time::point(it.row.started_ms(), "Unknown")),
    ("End", 19, |it| time::point(it.row.finished_ms(), "Unknown")),
    ("Elapsed", 10, |it| time::long(it.row.elapsed_s())),
    ("ElapsedRaw", 10, |it| it.row.elapsed_s().to_string()),
    ("CPUTime", 10, |it| time::long(it.row.elapsed_s() * it.cpus())),
    ("CPUTimeRAW", 10, |it| (it.row.elapsed_s() * it.cpus()).to_string()),
    ("TotalCPU", 10, |it| it.cpu_time()),
    ("AveCPU", 10, |it| it.measured(|_| Some(it.cpu_time()))),
    ("MinCPU", 10, |it| it.measured(|_| Some(it.cpu_time()))),
    ("MaxRSS", 10, |it| it.peak_memory()),
    ("AveRSS", 10, |it| it.peak_memory()),
    ("MaxRSSNode", 10, |it| {
        it.measured(|attempt| attempt.peak_memory_mib.map(|_| attempt.hostname.clone()))
    }),
    ("MaxDiskRead", 12, |it| it.disk(|it| it.read_bytes)),
    ("AveDiskRead", 14, |it| it.disk(|it| it.read_bytes)),
    ("MaxDiskWrite", 12, |it| it.disk(|it| it.write_bytes)),
    ("AveDiskWrite", 14, |it| it.disk(|it| it.write_bytes)),
    ("NTasks", 8, |it| if it.is_batch { "1" } else { "" }.into()),
    ("Priority", 10, |it| it.of_job(&it.row.job.record.priority.to_string())),
    ("WorkDir", 20, |it| it.of_job(&it.row.job.directory())),
];

fn all_fields() -> Vec<Field> {
    let unmeasured = [LONG_FORMAT, ALSO_UNMEASURED]
        .into_iter()
        .flat_map(str::split_whitespace)
        .filter_map(|text| {
            let (name, width) = text.split_once('%')?;
            Some::<Field>((name, width.parse().ok()?, |_| String::new()))
        });
    FIELDS.into_iter().chain(unmeasured).collect()
}

/// `state%20`. A name may be shortened.
fn column(text: &str) -> Result<Field, Error> {
    let (name, width) = text
        .split_once('%')
        .map_or((text, None), |(name, width)| (name, width.parse::<i32>().ok()));
    let begins =
        |field: &&Field| field.0.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name));
    let fields = all_fields();
    let found = fields
        .iter()
        .find(|field| field.0.eq_ignore_ascii_case(name))
        .or_else(|| fields.iter().find(begins));
    let (name, own_width, value) =
        found.ok_or_else(|| Error::Usage(format!("Invalid field requested: {name:?}")))?;
    Ok((
        name,
        width.filter(|it| *it != 0).unwrap_or(*own_width).clamp(-MAX_WIDTH, MAX_WIDTH),
        *value,
    ))
}

pub(crate) async fn run(arguments: &[OsString], cluster: &Cluster) -> Result<u8, Error> {
    let options = common::parse(USAGE, &[OPTIONS], arguments, Operands::Anywhere)?;
    common::no_operands(&options)?;
    if options.has("helpformat") {
        return list_fields();
    }
    let default = if options.has("brief") {
        Some("JobID,State,ExitCode".into())
    } else {
        env::var("SACCT_FORMAT").ok()
    };
    let unit = options.get("units").map(|text| {
        UNITS
            .iter()
            .position(|unit| unit.eq_ignore_ascii_case(text))
            .ok_or_else(|| invalid("units", text))
    });
    let unit = unit.transpose()?;
    let mut names = Vec::from_iter(LONG_FORMAT.split_whitespace().filter(|_| options.has("long")));
    names.extend(options.list("format"));
    if names.is_empty() {
        names = default.as_deref().unwrap_or(DEFAULT_FORMAT).split(',').collect();
    }
    let columns = names.into_iter().map(column).collect::<Result<Vec<_>, _>>()?;
    let rows = rows(&options, cluster, &columns).await?;
    let mut out = heading(&options, &columns);
    // Steps are not recorded, so only `.batch` selects one.
    let steps: Vec<_> =
        options.list("jobs").iter().map(|id| id.split_once('.').map(|(_, step)| step)).collect();
    let has_job = steps.is_empty() || steps.contains(&None);
    let has_batch = !options.has("allocations") && (has_job || steps.contains(&Some("batch")));
    for row in &rows {
        let lines =
            [has_job.then_some(false), (has_batch && row.attempt.is_some()).then_some(true)];
        for is_batch in lines.into_iter().flatten() {
            line(&mut out, &options, &columns, |column| column.2(&Line { row, is_batch, unit }));
        }
    }
    print(&out).map(|()| 0)
}

pub(crate) async fn run_sstat(arguments: &[OsString], cluster: &Cluster) -> Result<u8, Error> {
    let options = common::parse(SSTAT_USAGE, &[SSTAT_OPTIONS], arguments, Operands::Anywhere)?;
    if options.has("helpformat") {
        return list_fields();
    }
    let operands: Vec<_> = options.operands.iter().map(|it| it.to_string_lossy()).collect();
    let ids = options.list("jobs").into_iter().chain(operands.iter().flat_map(|it| it.split(',')));
    let ids: Vec<_> = ids.filter_map(|id| id.split('.').next()).collect();
    if ids.is_empty() {
        return Err(Error::Usage("name the jobs with --jobs, separated by commas".into()));
    }
    let names = Some(options.list("format")).filter(|names| !names.is_empty());
    let names = names.unwrap_or_else(|| SSTAT_FORMAT.split(',').collect());
    let columns = names.into_iter().map(column).collect::<Result<Vec<_>, _>>()?;
    let mut out = heading(&options, &columns);
    let mut rows = job::named(cluster, ids.iter().copied()).await?;
    rows.retain(|row| !row.state.is_final() && row.attempt.is_some());
    if rows.is_empty() {
        note(&format!("sstat: error: no steps running for job {}", ids.join(",")));
    }
    for row in &rows {
        line(&mut out, &options, &columns, |column| {
            column.2(&Line { row, is_batch: true, unit: None })
        });
    }
    print(&out).map(|()| 0)
}

fn list_fields() -> Result<u8, Error> {
    print(&String::from_iter(all_fields().iter().map(|field| format!("{}\n", field.0)))).map(|()| 0)
}

fn heading(options: &Options, columns: &[Field]) -> String {
    let mut out = String::new();
    if !options.has("noheader") {
        line(&mut out, options, columns, |column| column.0.to_owned());
        if delimiter(options).is_none() {
            line(&mut out, options, columns, |column| "-".repeat(column.1.unsigned_abs() as usize));
        }
    }
    out
}

async fn rows(options: &Options, cluster: &Cluster, columns: &[Field]) -> Result<Vec<Row>, Error> {
    common::refuse_filters(options, &["accounts"])?;
    let needs_specs = columns.iter().any(|column| column.0 == "WorkDir");
    let is_usage = |column: &Field| USAGE_PREFIXES.iter().any(|it| column.0.starts_with(it));
    let ids = options.list("jobs").into_iter().filter_map(|id| id.split('.').next());
    let mut filter = Filter {
        ids: cluster.resolve(JobId::parse_all(ids)?).await?,
        users: common::users(options),
        names: options.list("name"),
        partitions: options.list("partition"),
        states: State::parse_all(&options.list("state"))?,
        nodes: hostlist::expand(options.get("nodelist").unwrap_or_default())?,
        needs_usage: columns.iter().any(is_usage),
    };
    if filter.users.is_empty()
        && filter.ids.is_empty()
        && !options.has("allusers")
        && !Uid::effective().is_root()
    {
        filter.users.push(login());
    }
    let point = |name, default: Option<&str>| {
        let text = options.get(name).or(default);
        text.map(|text| {
            time::parse_point_ms(text, time::now_ms()).ok_or_else(|| invalid(name, text))
        })
        .transpose()
    };
    let finished_since_ms =
        point("starttime", filter.ids.is_empty().then_some("today"))?.unwrap_or(0);
    // The allocator's clock may be ahead.
    let end_ms = point("endtime", None)?.filter(|_| options.get("endtime") != Some("now"));
    let numbers = filter.ids.iter().map(|id| id.number).collect();
    let mut jobs = cluster
        .jobs(ListJobsRequest {
            all: true,
            numbers,
            finished_since_ms,
            ..ListJobsRequest::default()
        })
        .await?;
    jobs.retain(|job| end_ms.is_none_or(|end_ms| job.submitted_ms / 1_000 <= end_ms / 1_000));
    let mut jobs = filter.jobs(jobs);
    if needs_specs {
        job::add_specs(cluster, &mut jobs).await?;
    }
    let mut rows = filter.rows(cluster, jobs).await?;
    if options.has("duplicates") {
        rows = job::with_earlier_starts(cluster, rows).await?;
    }
    Ok(if options.has("array") { rows } else { job::fold(rows) })
}

fn delimiter(options: &Options) -> Option<&str> {
    let own = options.get("delimiter").filter(|it| !it.is_empty());
    (options.has("parsable") || options.has("parsable2")).then(|| own.unwrap_or("|"))
}

fn line(out: &mut String, options: &Options, columns: &[Field], value: impl Fn(&Field) -> String) {
    let delimiter = delimiter(options);
    for column in columns {
        let (text, width) = (value(column), column.1.unsigned_abs() as usize);
        let text = one_cell(&text);
        *out += &match delimiter {
            Some(delimiter) => text.replace(delimiter, "_") + delimiter,
            None if text.chars().count() > width => format!("{text:.kept$}+ ", kept = width - 1),
            None if column.1 < 0 => format!("{text:width$} "),
            None => format!("{text:>width$} "),
        };
    }
    if let Some(delimiter) = delimiter.filter(|_| options.has("parsable2")) {
        out.truncate(out.len() - delimiter.len());
    }
    out.push('\n');
}
