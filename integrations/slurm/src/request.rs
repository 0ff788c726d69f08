//! What the options of `sbatch` and `srun` ask for. Each option is applied, reported as ignored, or refused.

use crate::{
    error::{Error, invalid},
    image,
    spec::Warning,
    syntax::{
        hostlist,
        options::{self, Options, Table},
        time,
        values::{parse_memory_mib, parse_signal},
    },
};
use headroom_jobs::indices::Indices;

/// The options of both commands.
pub(crate) const APPLIED: Table = "
    job-name,J= comment= partition,p= chdir,workdir,D= export= input,i= output,o= error,e= open-mode=
    nodes,N= ntasks,n= ntasks-per-node,tasks-per-node= ntasks-per-gpu= cpus-per-task,c= cpus-per-gpu= mincpus=
    overcommit,O mem= mem-per-cpu= mem-per-gpu= gres= gpus,G= gpus-per-node= gpus-per-task=
    nodelist,w= exclude,x= constraint,C= time,t= signal= dependency,d= hold,H nice? propagate? begin,b= clusters,cluster,M=
    container-image= container-mounts= quiet,Q verbose,v help,usage,h version,V";
/// They concern accounting, mail, a site's plugins, or speed on a node that the job has to itself.
pub(crate) const IGNORED: Table = "
    account,A= qos,q= reservation= licenses,L= wckey= mcs-label= priority= prefer= cluster-constraint=
    mail-type= mail-user= profile= acctg-freq= module= image= exclusive? oversubscribe,share,s time-min= tmp=
    hint= threads-per-core= cores-per-socket= sockets-per-node= ntasks-per-core= ntasks-per-socket=
    extra-node-info,B= core-spec,S= thread-spec= distribution,m= mem-bind,mem_bind= gpu-bind= gres-flags=
    cpu-freq= gpu-freq= switches= network= contiguous spread-job use-min-nodes wait-all-nodes= delay-boot= no-kill,k?
    container-name= container-writable container-mount-home no-container-entrypoint no-container-remap-root";
/// They would change the result.
pub(crate) const REFUSED: Table = "
    deadline= uid= gid= container= bb= bbf= export-file= nodefile,F= gpus-per-socket= reboot
    container-workdir= container-save= container-entrypoint container-remap-root container-env= no-container-mount-home";

pub(crate) const CLUSTER_NAME: &str = "headroom";
pub(crate) const DEFAULT_MIB_PER_CPU: u64 = 256;
pub(crate) const MAX_TEXT_BYTES: usize = 1_024;
/// `srun` has a connection to each.
const MAX_NODES: u32 = 256;
const MAX_COUNT: u32 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Memory {
    Node(u64),
    PerCpu(u64),
    PerGpu(u64),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    pub(crate) name: Option<String>,
    pub(crate) comment: String,
    /// `None`: the cluster's default.
    pub(crate) is_lent: Option<bool>,
    /// `None`: one for each node, and the job's environment does not say so. Likewise for the next one.
    pub(crate) tasks: Option<u32>,
    pub(crate) cpus_per_task: Option<u32>,
    pub(crate) tasks_per_node: Option<u32>,
    pub(crate) gpus_per_task: Option<u32>,
    pub(crate) node_count: u32,
    /// On each node, as are the next two.
    pub(crate) cpus: u32,
    pub(crate) gpus: u32,
    /// `None`: no limit.
    pub(crate) memory: Option<Memory>,
    pub(crate) time_limit_min: u32,
    pub(crate) warning: Option<Warning>,
    pub(crate) array: Option<(Indices, Option<u32>)>,
    pub(crate) nodes: Vec<String>,
    pub(crate) excluded: Vec<String>,
    pub(crate) constraint: String,
    /// Empty: none.
    pub(crate) image: String,
    pub(crate) appends: Option<bool>,
    pub(crate) no_requeue: bool,
    pub(crate) priority: i32,
    /// As the user wrote them.
    pub(crate) ignored: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

pub(crate) fn refused(name: &str) -> Error {
    Error::Usage(format!(
        "Headroom does not support --{name}, and ignoring it would change the result"
    ))
}

fn value<T>(
    options: &Options,
    name: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, Error> {
    options.get(name).map(|text| parse(text.trim()).ok_or_else(|| invalid(name, text))).transpose()
}

fn count(text: &str) -> Option<u32> {
    text.parse().ok().filter(|count| (1..=MAX_COUNT).contains(count))
}

/// `2` or `a100:2`. Returns the count, and the type.
fn gpus(text: &str) -> Option<(u32, &str)> {
    let (kind, count) = text.rsplit_once(':').unwrap_or(("", text));
    Some((count.parse().ok().filter(|count| *count <= MAX_COUNT)?, kind))
}

/// `[B:]SIGNAL[@SECONDS]`.
fn warning(text: &str) -> Option<Warning> {
    let (flags, text) = text.split_once(':').unwrap_or(("", text));
    let (signal, seconds) = text.split_once('@').unwrap_or((text, "60"));
    let (signal, before_limit_s) = (parse_signal(signal)? as i32, seconds.parse().ok()?);
    let is_for_batch = flags.contains(['B', 'b']);
    flags.chars().all(|flag| "BRbr".contains(flag)).then_some(Warning {
        signal,
        before_limit_s,
        is_for_batch,
    })
}

impl Request {
    pub(crate) fn of(options: &Options) -> Result<Self, Error> {
        let short = |text: &str| (text.len() <= MAX_TEXT_BYTES).then(|| text.to_owned());
        let text = |name| {
            let too_long =
                || Error::Usage(format!("--{name} has more than {MAX_TEXT_BYTES} bytes"));
            options.get(name).map(|text| short(text).ok_or_else(too_long)).transpose()
        };
        let array = options.get("array").map(|text| {
            Indices::parse(&text.replace(['[', ']'], ""))
                .map_err(|error| Error::Usage(format!("Invalid --array specification: {error}")))
        });
        let nice = |text: &str| if text.is_empty() { Some(100) } else { text.parse::<i32>().ok() };
        let appends = |mode: &str| {
            ["truncate", "append"].iter().position(|it| it.starts_with(&mode.to_lowercase()))
        };
        let mut request = Self {
            name: text("job-name")?,
            comment: text("comment")?.unwrap_or_default(),
            time_limit_min: value(options, "time", time::parse_limit_min)?.unwrap_or(0),
            warning: value(options, "signal", warning)?,
            array: array.transpose()?,
            nodes: hostlist::expand(options.get("nodelist").unwrap_or_default())?,
            excluded: hostlist::expand(options.get("exclude").unwrap_or_default())?,
            constraint: options.get("constraint").unwrap_or_default().to_owned(),
            image: image::of(options)?,
            appends: value(options, "open-mode", appends)?.map(|position| position == 1),
            priority: value(options, "nice", nice)?.unwrap_or(0).saturating_neg(),
            ..Self::default()
        };
        request.read_in_order(options)?;
        request.read_partition(options);
        request.read_size(options, 1)?;
        if request.array.is_some() && request.node_count > 1 {
            return Err(Error::Usage(
                "the tasks of an array run on one node each; submit one job for each index".into(),
            ));
        }
        Ok(request)
    }

    /// Of options that contradict each other, the last one counts.
    fn read_in_order(&mut self, options: &Options) -> Result<(), Error> {
        for (name, text) in &options.given {
            let mib = || {
                parse_memory_mib(text.trim())
                    .map(|mib| (mib > 0).then_some(mib))
                    .ok_or_else(|| invalid(name, text))
            };
            match *name {
                "mem" => self.memory = mib()?.map(Memory::Node),
                "mem-per-cpu" => self.memory = mib()?.map(Memory::PerCpu),
                "mem-per-gpu" => self.memory = mib()?.map(Memory::PerGpu),
                "requeue" | "no-requeue" => self.no_requeue = *name == "no-requeue",
                "begin" if text != "now" => return Err(refused(name)),
                "kill-on-invalid-dep" if !["yes", "no"].contains(&&*text.to_lowercase()) => {
                    return Err(invalid(name, text));
                }
                "clusters" if ![CLUSTER_NAME, "all"].contains(&text.as_str()) => {
                    self.ignore(name, text)
                }
                _ if options::has(IGNORED, name) => self.ignore(name, text),
                _ if options::has(REFUSED, name) => return Err(refused(name)),
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn ignore(&mut self, name: &str, value: &str) {
        let equals = if value.is_empty() { "" } else { "=" };
        let option = format!("--{name}{equals}{}", value.escape_debug());
        if !self.ignored.contains(&option) {
            self.ignored.push(option);
        }
    }

    fn read_partition(&mut self, options: &Options) {
        let Some(list) = options.get("partition") else { return };
        let known = list.split(',').find(|name| ["lent", "guaranteed"].contains(name));
        self.is_lent = known.map(|name| name == "lent");
        if known.is_none() {
            self.ignore("partition", list);
        }
    }

    fn read_gpus(&mut self, options: &Options, name: &str) -> Result<Option<u32>, Error> {
        let Some(text) = options.get(name) else { return Ok(None) };
        let mut sum = 0_u32;
        for part in text.split(',').filter(|part| !part.eq_ignore_ascii_case("none")) {
            let (count, kind) = match (name, part.trim_start_matches("gres:").strip_prefix("gpu")) {
                ("gres", Some(rest)) if rest.is_empty() || rest.starts_with(':') => {
                    let rest = rest.trim_start_matches(':');
                    gpus(rest).unwrap_or((1, rest))
                }
                ("gres", _) => return Err(refused(&format!("gres={}", part.escape_debug()))),
                _ => gpus(part).ok_or_else(|| invalid(name, text))?,
            };
            let ignored = format!("the GPU type {}", kind.escape_debug());
            if !kind.is_empty() && !self.ignored.contains(&ignored) {
                self.ignored.push(ignored);
            }
            sum = sum.saturating_add(count);
        }
        Ok(Some(sum))
    }

    /// `usual_nodes`: their number, unless the options imply one.
    pub(crate) fn read_size(&mut self, options: &Options, usual_nodes: u32) -> Result<(), Error> {
        let number = |name| value(options, name, count);
        let named_tasks = number("ntasks")?;
        self.tasks_per_node = number("ntasks-per-node")?;
        self.cpus_per_task = number("cpus-per-task")?;
        self.gpus_per_task = self.read_gpus(options, "gpus-per-task")?.filter(|count| *count > 0);

        let range =
            |text: &str| count(text.split('-').next()?).zip(count(text.rsplit('-').next()?));
        let needed = named_tasks.zip(self.tasks_per_node).map(|(all, each)| all.div_ceil(each));
        let nodes = match value(options, "nodes", range)? {
            Some((_, most)) if needed > Some(most) => {
                return Err(Error::Usage(
                    "--ntasks is more than --nodes times --ntasks-per-node".into(),
                ));
            }
            Some((least, _)) => least.max(needed.unwrap_or(1)),
            None => needed.unwrap_or(usual_nodes),
        };
        // As in Slurm, no node is left without a task.
        let nodes = nodes.min(named_tasks.unwrap_or(nodes));
        if nodes > MAX_NODES {
            return Err(Error::Usage(format!(
                "the job needs {nodes} nodes, and can have {MAX_NODES}"
            )));
        }
        self.node_count = nodes;

        let mut all_gpus = self.read_gpus(options, "gpus")?.unwrap_or(0);
        for name in ["gres", "gpus-per-node"] {
            all_gpus =
                self.read_gpus(options, name)?.unwrap_or(0).saturating_mul(nodes).max(all_gpus);
        }
        self.gpus = all_gpus.div_ceil(nodes);
        let by_gpus = number("ntasks-per-gpu")?.map(|tasks| tasks.saturating_mul(all_gpus.max(1)));
        let by_gpus =
            by_gpus.or(self.gpus_per_task.map(|each| all_gpus / each).filter(|tasks| *tasks > 0));
        self.tasks = named_tasks.or(self.tasks_per_node.map(|each| each * nodes)).or(by_gpus);
        let tasks = self.tasks.unwrap_or(1).div_ceil(nodes);
        self.gpus = self.gpus.max(self.gpus_per_task.unwrap_or(0).saturating_mul(tasks));
        let of_tasks = self
            .cpus_per_task
            .unwrap_or(1)
            .saturating_mul(if options.has("overcommit") { 1 } else { tasks });
        let of_gpus = number("cpus-per-gpu")?.unwrap_or(0).saturating_mul(self.gpus);
        self.cpus = of_tasks.max(of_gpus).max(number("mincpus")?.unwrap_or(0));
        Ok(())
    }

    pub(crate) fn memory_mib(&self) -> u64 {
        match self.memory.unwrap_or(Memory::PerCpu(DEFAULT_MIB_PER_CPU)) {
            Memory::Node(mib) => mib,
            Memory::PerCpu(mib) => mib.saturating_mul(self.cpus.into()),
            Memory::PerGpu(mib) => mib.saturating_mul(self.gpus.max(1).into()),
        }
    }

    /// One line about all that is ignored, and one for each warning.
    pub(crate) fn warning_line(&self, command: &str) -> Option<String> {
        let list = self.ignored.join(", ");
        let ignored = (!list.is_empty())
            .then(|| format!("{command}: ignoring what has no meaning on this cluster: {list}"));
        let warnings = self.warnings.iter().map(|warning| format!("{command}: warning: {warning}"));
        ignored.into_iter().chain(warnings).reduce(|lines, line| lines + "\n" + &line)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::syntax::options::Operands;

    pub(crate) fn request(line: &str) -> Result<Request, String> {
        let words: Vec<_> = line.split_whitespace().map(Into::into).collect();
        let options = Options::parse(&[APPLIED, IGNORED, REFUSED], &words, Operands::Last);
        options.and_then(|options| Request::of(&options)).map_err(|error| error.to_string())
    }

    #[test]
    fn sizes_follow_from_all_their_options() {
        for (line, size) in [
            ("", (1, 256, 0)),
            ("-n4 --ntasks-per-node=16 --mem-per-cpu=512", (4, 2_048, 0)),
            ("-N 1-4 --tasks-per-node 2 -c3 --mem-per-cpu=1 --mem 1g", (6, 1_024, 0)),
            (
                "--ntasks-per-node=4 --gpus-per-node=4 --cpus-per-gpu=2 --mem-per-gpu=1G",
                (8, 4_096, 4),
            ),
            ("--gres=gpu:v100:2", (1, 256, 2)),
            ("--gres=gpu", (1, 256, 1)),
            ("-n2 --gpus-per-task=a100:2", (2, 512, 4)),
            ("-n8 -O --mem=0", (1, 256, 0)),
            ("-N2 --mem=64G", (1, 65_536, 0)),
            ("-n8 --ntasks-per-node=4", (4, 1_024, 0)),
            ("-N2 -n5 -c2 --mem-per-cpu=100", (6, 600, 0)),
            ("-N5 --gpus=20 --ntasks-per-node=4 -c12 --mem=1G", (48, 1_024, 4)),
        ] {
            let request = request(line).expect(line);
            assert_eq!((request.cpus, request.memory_mib(), request.gpus), size, "{line}");
        }
    }

    #[test]
    fn what_would_change_the_result_is_refused_and_the_rest_is_named() {
        for (line, cause) in [
            ("-N257", "256"),
            ("--begin=18:00", "--begin"),
            ("--gres=fpga:1", "--gres=fpga"),
            ("--uid=5", "--uid"),
            ("-c0", "--cpus-per-task"),
            ("--signal=B:NONE", "--signal"),
        ] {
            assert!(request(line).is_err_and(|error| error.contains(cause)), "{line}");
        }
        let request =
            request("-A lab -p gpu --exclusive -A lab --gres gpu:v100:1").expect("a request");
        assert_eq!(
            request.ignored,
            ["--account=lab", "--exclusive", "--partition=gpu", "the GPU type v100"]
        );
    }
}
