//! What the options of `sbatch` and `srun` ask for. Each option is applied, reported as ignored, or refused.

use crate::{
    error::{Error, invalid, note},
    image,
    layout::{
        distribution::Distribution,
        job::{self, MAX_NODES},
        shape::{Gpus, Memory, Shape},
    },
    spec::Warning,
    syntax::{
        hostlist,
        options::{self, Options, Table},
        time,
        values::{parse_memory_mib, parse_signal},
    },
};
use headroom_types::indices::Indices;

/// The options of both commands.
pub(crate) const APPLIED: Table = "
    job-name,J= comment= partition,p= chdir,workdir,D= export= input,i= output,o= error,e= open-mode=
    nodes,N= ntasks,n= ntasks-per-node,tasks-per-node= ntasks-per-gpu= cpus-per-task,c= cpus-per-gpu= mincpus=
    exclusive? distribution,m= spread-job use-min-nodes
    overcommit,O mem= mem-per-cpu= mem-per-gpu= gres= gpus,G= gpus-per-node= gpus-per-task=
    qos,q= reservation= nodelist,w= exclude,x= constraint,C= time,t= signal= dependency,d= hold,H nice? propagate? begin,b= clusters,cluster,M=
    container-image= container-mounts= container-name= container-workdir= container-env= container-entrypoint
    container-writable container-mount-home no-container-mount-home no-container-entrypoint no-container-remap-root
    quiet,Q verbose,v help,usage,h version,V";
/// They concern accounting, mail or speed, or they only permit something. For some, that holds only with certain values
/// (`is_harmless`).
pub(crate) const IGNORED: Table = "
    account,A= wckey= mail-type= mail-user= profile= acctg-freq= prefer= oversubscribe,share,s time-min= tmp=
    hint= threads-per-core= ntasks-per-core= mem-bind,mem_bind= gpu-bind= gres-flags=
    cpu-freq= gpu-freq= wait-all-nodes= delay-boot= no-kill,k? container-readonly";
/// They would change where, when or how the job runs.
pub(crate) const REFUSED: Table = "
    deadline= uid= gid= container= bb= bbf= export-file= nodefile,F= gpus-per-socket= reboot
    container-save= container-remap-root licenses,L= mcs-label= priority= cluster-constraint= module= image=
    cores-per-socket= sockets-per-node= ntasks-per-socket= extra-node-info,B= core-spec,S= thread-spec=
    switches= network= contiguous";

pub(crate) const CLUSTER_NAME: &str = "headroom";
pub(crate) const MAX_TEXT_BYTES: usize = 1_024;
const MAX_COUNT: u32 = 1_000_000;

/// The options that a [`Shape`] is made of, or that choose nodes.
const OF_SHAPE: Table = "
    nodes ntasks ntasks-per-node ntasks-per-gpu cpus-per-task cpus-per-gpu mincpus exclusive mem mem-per-cpu mem-per-gpu
    gres gpus gpus-per-node gpus-per-task nodelist exclude relative";

#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    pub(crate) name: Option<String>,
    pub(crate) comment: String,
    /// Any of them will do. Empty: the cluster's default.
    pub(crate) partitions: Vec<String>,
    /// Empty: none, also in the next one.
    pub(crate) qos: String,
    pub(crate) reservation: String,
    pub(crate) shape: Shape,
    pub(crate) time_limit_min: u32,
    pub(crate) warning: Option<Warning>,
    pub(crate) array: Option<(Indices, Option<u32>)>,
    pub(crate) nodes: Vec<String>,
    pub(crate) excluded: Vec<String>,
    pub(crate) constraint: String,
    pub(crate) gpu_types: Vec<String>,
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
    let next = match name.split('=').next() {
        Some("image") => "use --container-image",
        Some("priority") => "use --nice",
        Some("exclusive") => "use --exclusive without a value",
        _ => "remove it if the job can do without",
    };
    Error::Usage(format!(
        "Headroom does not support --{name}, and ignoring it would change the result; {next}"
    ))
}

fn refused_value(name: &str, value: &str) -> Error {
    refused(option_text(name, value).trim_start_matches('-'))
}

/// Whether the job runs as it asks if this option of [`IGNORED`] is left out.
fn is_harmless(name: &str, value: &str) -> bool {
    match name {
        "tmp" => parse_memory_mib(value) == Some(0),
        "threads-per-core" => value == "1",
        "no-kill" => value == "off",
        // The others say which GPUs each task sees.
        "gpu-bind" => value.split(',').all(|it| ["verbose", "none", "closest"].contains(&it)),
        _ => true,
    }
}

/// Fails if `--clusters` names another cluster than this one. The same job ID would mean another job here.
pub(crate) fn check_clusters(options: &Options) -> Result<(), Error> {
    let mut names = options::split_list(options.get("clusters").unwrap_or_default());
    match names.find(|name| ![CLUSTER_NAME, "all"].contains(name)) {
        Some(name) => Err(Error::Failed(format!(
            "No cluster {name:?} is known; remove --clusters, or name {CLUSTER_NAME}"
        ))),
        None => Ok(()),
    }
}

/// Fails if an option of the table is given.
pub(crate) fn refuse_any(options: &Options, table: Table) -> Result<(), Error> {
    match options.given.iter().find(|(name, _)| options::has(table, name)) {
        Some((name, _)) => Err(refused(name)),
        None => Ok(()),
    }
}

fn option_text(name: &str, value: &str) -> String {
    let equals = if value.is_empty() { "" } else { "=" };
    format!("--{name}{equals}{}", value.escape_debug())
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
            partitions: options::split_list(options.get("partition").unwrap_or_default())
                .map(str::to_owned)
                .collect(),
            qos: options.get("qos").unwrap_or_default().to_owned(),
            reservation: options.get("reservation").unwrap_or_default().to_owned(),
            constraint: options.get("constraint").unwrap_or_default().to_owned(),
            image: image::of(options)?,
            appends: value(options, "open-mode", appends)?.map(|position| position == 1),
            priority: value(options, "nice", nice)?.unwrap_or(0).saturating_neg(),
            ..Self::default()
        };
        check_clusters(options)?;
        request.read_in_order(options)?;
        request.read_shape(options)?;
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
                "mem" => self.shape.memory = mib()?.map(Memory::Node),
                "mem-per-cpu" => self.shape.memory = mib()?.map(Memory::PerCpu),
                "mem-per-gpu" => self.shape.memory = mib()?.map(Memory::PerGpu),
                "spread-job" | "use-min-nodes" => {
                    self.shape.prefers_many_nodes = Some(*name == "spread-job")
                }
                "exclusive" if ["user", "mcs", "topo"].contains(&text.as_str()) => {
                    return Err(refused_value(name, text));
                }
                "exclusive" => self.shape.is_exclusive = true,
                "requeue" | "no-requeue" => self.no_requeue = *name == "no-requeue",
                "begin" if text != "now" => return Err(refused(name)),
                "kill-on-invalid-dep" if !["yes", "no"].contains(&&*text.to_lowercase()) => {
                    return Err(invalid(name, text));
                }
                _ if !is_harmless(name, text) => return Err(refused_value(name, text)),
                _ if options::has(IGNORED, name) => self.ignore(name, text),
                _ if options::has(REFUSED, name) => return Err(refused(name)),
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn ignore(&mut self, name: &str, value: &str) {
        let option = option_text(name, value);
        if !self.ignored.contains(&option) {
            self.ignored.push(option);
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
            if !kind.is_empty() && count > 0 {
                self.gpu_types.push(kind.to_owned());
            }
            sum = sum.saturating_add(count);
        }
        Ok(Some(sum))
    }

    fn read_shape(&mut self, options: &Options) -> Result<(), Error> {
        let number = |name| value(options, name, count);
        let range = |text: &str| {
            let (least, most) = text.split_once('-').unwrap_or((text, text));
            count(least).zip(count(most)).filter(|(least, most)| least <= most)
        };
        let mut gpus = |name| Ok::<_, Error>(self.read_gpus(options, name)?.filter(|it| *it > 0));
        let gpus_per_task = gpus("gpus-per-task")?;
        let gpus_per_node = gpus("gpus-per-node")?;
        let total = gpus("gpus")?;
        let per_node = gpus("gres")?.max(gpus_per_node);
        let mut nodes = value(options, "nodes", range)?;
        if let Some((total, each)) = total.zip(per_node) {
            nodes = nodes.or(Some((total.div_ceil(each), total.div_ceil(each))));
        }
        let given = options.given.iter().filter(|(name, _)| options::has(OF_SHAPE, name));
        let text =
            given.map(|(name, value)| option_text(name, value)).collect::<Vec<_>>().join(" ");
        self.shape = Shape {
            nodes,
            tasks: number("ntasks")?,
            tasks_per_node: number("ntasks-per-node")?,
            tasks_per_gpu: number("ntasks-per-gpu")?,
            cpus_per_task: number("cpus-per-task")?,
            cpus_per_gpu: number("cpus-per-gpu")?,
            min_cpus: number("mincpus")?,
            gpus: per_node.map(Gpus::PerNode).or(total.map(Gpus::Total)),
            gpus_per_node,
            gpus_per_task,
            overcommits: options.has("overcommit"),
            distribution: self.read_distribution(options)?,
            first_node: value(options, "relative", |text| text.parse().ok())?.unwrap_or(0),
            text,
            ..std::mem::take(&mut self.shape)
        };
        if let Some(least) = nodes.map(|(least, _)| least).filter(|least| *least > MAX_NODES) {
            return Err(Error::Usage(format!(
                "--nodes is {least}, and a job can have {MAX_NODES}"
            )));
        }
        if let Some(((total, each), (least, _))) = total.zip(per_node).zip(nodes)
            && total > each.saturating_mul(least)
        {
            return Err(Error::Usage("--gpus is more than --nodes times the GPUs of each".into()));
        }
        Ok(())
    }

    /// What follows the first word is about sockets and cores, or packs the tasks on fewer nodes.
    fn read_distribution(&mut self, options: &Options) -> Result<Distribution, Error> {
        let Some(text) = options.get("distribution") else { return Ok(Distribution::Block) };
        let (first, rest) = text.split_once([':', ',']).unwrap_or((text, ""));
        if text.split(',').any(|part| part.eq_ignore_ascii_case("pack")) {
            return Err(refused_value("distribution", text));
        }
        if !rest.is_empty() {
            self.ignored.push(format!("{} of --distribution", rest.escape_debug()));
        }
        match (first, first.strip_prefix("plane=").and_then(count)) {
            ("block" | "*" | "", _) => Ok(Distribution::Block),
            ("cyclic", _) => Ok(Distribution::Plane(1)),
            (_, Some(size)) => Ok(Distribution::Plane(size)),
            _ => Err(refused(&format!("distribution={}", first.escape_debug()))),
        }
    }

    /// The fewest nodes that a job can have. `named`: how many of the cluster's `--nodelist` has.
    pub(crate) fn least_nodes(&self, named: u32) -> Result<u32, Error> {
        let counts = job::node_counts(&self.shape, named);
        if counts.is_empty() {
            return Err(Error::Usage(format!(
                "no number of nodes up to {MAX_NODES} goes with {}: each needs a task, and a GPU of --gpus",
                self.shape.text
            )));
        }
        Ok(*counts.start())
    }

    pub(crate) fn print_warnings(&self, command: &str, options: &Options) {
        if !options.has("quiet")
            && let Some(lines) = self.warning_line(command)
        {
            note(&lines);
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
        let options = Options::parse(
            &[APPLIED, IGNORED, REFUSED, "exact overlap relative,r="],
            &words,
            Operands::Last,
        );
        options.and_then(|options| Request::of(&options)).map_err(|error| error.to_string())
    }

    #[test]
    fn what_would_change_the_result_is_refused_and_the_rest_is_named() {
        for (line, cause) in [
            ("-N257", "--nodes"),
            ("-m arbitrary", "--distribution"),
            ("--begin=18:00", "--begin"),
            ("--gres=fpga:1", "--gres=fpga"),
            ("--uid=5", "--uid"),
            ("--licenses=matlab:2", "--licenses"),
            ("--image=docker:ubuntu", "use --container-image"),
            ("--exclusive=user", "--exclusive=user"),
            ("--tmp=100G", "--tmp=100G"),
            ("--gpu-bind=single:1", "--gpu-bind=single:1"),
            ("--no-kill", "--no-kill"),
            ("--ntasks-per-socket=2", "--ntasks-per-socket"),
            ("-m block,Pack", "--distribution=block,Pack"),
            ("-M other", "No cluster \"other\""),
            ("-c0", "--cpus-per-task"),
            ("--signal=B:NONE", "--signal"),
        ] {
            assert!(request(line).is_err_and(|error| error.contains(cause)), "{line}");
        }
        let request = request("-A lab --gpu-bind=closest -A lab -M headroom").expect("a request");
        assert_eq!(request.ignored, ["--account=lab", "--gpu-bind=closest"]);
    }
}
