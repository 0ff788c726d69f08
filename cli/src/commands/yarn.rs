//! `headroom yarn`: Hadoop YARN on this cluster.

mod join;

use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use headroom_agent_runtime::containers::local_proof;
use headroom_client::Allocators;
use headroom_hadoop::{
    Directory, Machine, Notice, Running, Settings, Status, YarnError, YarnStatus,
};
use serde_json::json;

use self::join::JoinArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::render::output::{Output, Tone, cell, number, paint};
use crate::retry;
use crate::signals::Signals;
use crate::user::default_user;
use crate::{
    amount::{self, Memory},
    duration, state_dirs,
};

/// Pause between two looks at a YARN that is starting.
const PAUSE: Duration = Duration::from_millis(200);

/// Run Hadoop YARN on the cluster: MapReduce, Spark and what else runs on YARN
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom yarn up                                         leave it running
  headroom yarn jar hadoop-mapreduce-examples pi 4 1000    in another terminal
  headroom yarn down
  headroom yarn up --join $HADOOP_CONF_DIR --image IMAGE   lend NodeManagers to your team's YARN

docs/guides/hadoop.md says more.")]
pub(crate) struct YarnArgs {
    /// Directory of this YARN: Hadoop, its configuration and state [default: the state directory's yarn]
    #[arg(long, global = true, env = "HEADROOM_YARN_DIR", value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Up(Box<UpArgs>),
    /// Show its nodes and applications
    Status {
        /// Wait at most this long for YARN to be ready
        #[arg(long, value_name = "TIME", value_parser = duration::parse)]
        wait: Option<Duration>,
    },
    Jar(JarArgs),
    /// Print the environment for Spark and other clients: eval "$(headroom yarn env)"
    Env,
    /// Stop YARN and all its applications; after `up --join`, only the lent NodeManagers
    Down,
}

/// Start YARN, and add NodeManagers while containers are pending
///
/// Ctrl-C leaves YARN running; `headroom yarn up` manages it again, and `headroom yarn down` stops it.
#[derive(Debug, Args)]
struct UpArgs {
    /// Role that the resources are allocated to
    #[arg(long, default_value = "*", hide_default_value = true)]
    role: String,
    /// Run NodeManagers on lent resources; they can be preempted [default where all nodes only lend]
    #[arg(long)]
    lent: bool,
    /// Minimum memory of a NodeManager; the largest one, less 512 MiB, bounds the size of containers
    #[arg(long, value_name = "SIZE", default_value = "2GiB")]
    node_memory: Memory,
    /// An unpacked Hadoop 3.4 [default: fetched from Maven Central]
    #[arg(long, env = "HADOOP_HOME", value_name = "DIR")]
    hadoop_home: Option<PathBuf>,
    /// Port of the ResourceManager's web UI and REST API; it also uses the next four
    #[arg(long, default_value_t = 8088, conflicts_with = "join", value_parser = clap::value_parser!(u16).range(1..65_000))]
    port: u16,
    #[command(flatten)]
    join: JoinArgs,
}

/// Run a jar on YARN, as `hadoop jar` does
#[derive(Debug, Args)]
struct JarArgs {
    /// A file, or the name of one of Hadoop's jars without its version
    #[arg(value_name = "JAR")]
    jar: PathBuf,
    /// The main class, unless the jar names it, and its arguments
    #[arg(value_name = "ARGUMENT", trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

pub(crate) async fn yarn(
    args: &YarnArgs,
    address: &Allocators,
    output: Output,
) -> Result<(), Failure> {
    let root = args.dir.clone().unwrap_or_else(|| state_dirs::default_state_dir().join("yarn"));
    // Daemons have other working directories.
    let root = std::path::absolute(root)
        .map_err(|source| Failure::Io { action: "cannot find the directory", source })?;
    let directory = Directory::new(root);
    match &args.action {
        Action::Up(args) => {
            start(args, directory, &retry::connect_to_leader(address, output).await?, output).await
        }
        Action::Status { wait } => {
            let client = retry::connect_to_leader(address, output).await?;
            show(&status(&client, &directory, wait.unwrap_or_default()).await?, output)
        }
        Action::Jar(args) => {
            let running = directory.running()?;
            if let Some(team) = running.team {
                return Err(YarnError::NoClient { configuration: team.configuration }.into());
            }
            let source = running.jar(&args.jar).args(&args.arguments).exec();
            Err(Failure::Io { action: "cannot run Java", source })
        }
        Action::Env => print_variables(&directory.running()?, &directory, output),
        Action::Down => {
            let ended =
                Notice::Ended { had_joined: directory.running().is_ok_and(|it| it.team.is_some()) };
            headroom_hadoop::down(&retry::connect_to_leader(address, output).await?, &directory)
                .await?;
            output.either(&ended, || ended.to_string())
        }
    }
}

async fn start(
    args: &UpArgs,
    directory: Directory,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let join = args.join.prepare(client)?;
    let settings = Settings {
        directory,
        role: args.role.clone(),
        lent: args.lent
            || join.is_some()
            || crate::commands::run::lent_default::applies(client).await,
        node_memory_mib: args.node_memory.mib() as u64,
        user: default_user(client).await?,
    };
    let say = |notice: Notice| {
        let text = || paint(format!("headroom: {notice}"), Tone::Faint, output.color);
        // YARN runs on, also if nobody reads this.
        let _ = output.either(&notice, text);
    };
    let manage = async {
        match &join {
            Some(join) => Ok(headroom_hadoop::join(client, &settings, join, &say).await?),
            None => Ok(headroom_hadoop::up(client, &settings, &this_machine(args)?, &say).await?),
        }
    };
    let (mut signals, _third_signal) = Signals::listen()?;
    tokio::select! {
        ended = manage => ended,
        _ = signals.next() => Ok(()),
    }
}

fn this_machine(args: &UpArgs) -> Result<Machine, Failure> {
    let hostname = nix::unistd::gethostname()
        .map_err(|e| Failure::Io { action: "cannot read this machine's name", source: e.into() })?;
    Ok(Machine {
        hadoop_home: args.hadoop_home.clone(),
        port: args.port,
        hostname: hostname.to_string_lossy().into_owned(),
        // YARN works with this machine's files, so its tasks must not be isolated from them.
        variables: Vec::from_iter(
            local_proof::own().map(|proof| (local_proof::VARIABLE.to_owned(), proof)),
        ),
    })
}

/// The state of YARN, as soon as it serves, or after `wait_time`.
async fn status(
    client: &Client,
    directory: &Directory,
    wait_time: Duration,
) -> Result<Status, YarnError> {
    let began = Instant::now();
    loop {
        let status = headroom_hadoop::status(client, directory).await;
        let is_starting = match &status {
            Ok(status) if status.joined => status.nodes.iter().all(|node| node.yarn.is_none()),
            Ok(status) => status.applications.is_none(),
            Err(error) => matches!(error, YarnError::NotRunning { .. }),
        };
        if !is_starting || began.elapsed() >= wait_time {
            return status;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn show(status: &Status, output: Output) -> Result<(), Failure> {
    if output.json {
        return output.json(status);
    }
    let applications = match &status.applications {
        None if status.joined => "the ResourceManager does not answer".to_owned(),
        None => "the ResourceManager does not answer yet".to_owned(),
        Some(now) => format!(
            "applications: {} running, {} pending; containers: {} running, {} pending",
            now.running, now.pending, now.containers_running, now.containers_pending
        ),
    };
    output.line(format!("{}  {applications}", status.url))?;
    let mut headings =
        vec!["NODEMANAGER", "STATE", "CPUS", "MEMORY", "CONTAINERS", "FOR CONTAINERS"];
    headings.extend(status.joined.then_some("NODE"));
    let mut table = output.table(&headings);
    for node in &status.nodes {
        let yarn = node.yarn.as_ref();
        let unlisted =
            if status.joined && status.applications.is_none() { "unknown" } else { "starting" };
        let state = yarn.map_or(unlisted, |yarn| yarn.state.as_str());
        let given = |yarn: &YarnStatus| {
            format!("{}, {} cores", amount::memory(yarn.memory_mib as f64), yarn.virtual_cores)
        };
        let mut row = vec![
            cell(&node.task_id, Tone::Plain),
            cell(state, Tone::Plain),
            number(amount::cpus(node.cpus)),
            number(amount::memory(node.memory_mib as f64)),
            number(yarn.map_or_else(|| "-".into(), |yarn| yarn.containers.to_string())),
            number(yarn.map_or_else(|| "-".into(), given)),
        ];
        row.extend(status.joined.then(|| cell(&node.hostname, Tone::Plain)));
        table.add_row(row);
    }
    output.line(table)?;
    let registered = status.nodes.iter().filter_map(|node| Some((node, node.yarn.as_ref()?)));
    for (node, yarn) in registered.filter(|(_, yarn)| !yarn.problem.is_empty()) {
        output.line(format!("{}: {}", node.task_id, yarn.problem))?;
    }
    Ok(())
}

fn print_variables(
    running: &Running,
    directory: &Directory,
    output: Output,
) -> Result<(), Failure> {
    let quoted =
        |value: &PathBuf| format!("'{}'", value.display().to_string().replace('\'', r"'\''"));
    if let Some(team) = &running.team {
        let record = json!({ "HADOOP_CONF_DIR": team.configuration });
        return output
            .either(&record, || format!("export HADOOP_CONF_DIR={}", quoted(&team.configuration)));
    }
    let configuration = directory.configuration();
    let java = &running.java;
    let record = json!({ "HADOOP_CONF_DIR": configuration, "JAVA_HOME": java });
    output.either(&record, || {
        format!("export HADOOP_CONF_DIR={} JAVA_HOME={}", quoted(&configuration), quoted(java))
    })
}
