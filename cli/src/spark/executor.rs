//! Starts an executor in its job. What would keep it from working is found before Java starts, and has a clear message.

use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};
use std::{env, fs, io, thread};

use clap::Args;
use headroom_client::exit_code;
use headroom_server::isolation_hint::Visibility;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use signal_hook::{iterator::Signals, low_level::emulate_default_handler};

use super::driver::ADDRESS_VARIABLES;
use super::error::SparkError;
use super::installation::{Spark, sandbox, variable};
use super::local_output;

pub(super) const COMMAND: &str = "spark-executor";
/// The exit code if no executor of this application can work on this node: `EX_CONFIG` of sysexits.h.
pub(super) const CANNOT_START: u8 = 78;
/// In the sandbox: the path of an output that is lost with this executor.
pub(super) const LOCAL_OUTPUT_FILE: &str = "spark-local-output";
/// The one for decommissioning reaches only the task's main process.
const FORWARDED: [Signal; 6] = [
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGPWR,
    Signal::SIGTERM,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub(super) struct ExecutorArgs {
    /// The driver's version of Spark
    #[arg(long)]
    spark: String,
    /// HOST:PORT
    #[arg(long)]
    driver: String,
    /// The driver's working directory, in which Python finds modules
    #[arg(long)]
    directory: Option<PathBuf>,
    #[arg(long)]
    library_path: Option<PathBuf>,
    /// For spark-class
    #[arg(last = true)]
    arguments: Vec<String>,
}

/// Runs the executor, and ends as that has.
pub(super) fn run(args: &ExecutorArgs) -> Result<u8, SparkError> {
    let started = SystemTime::now();
    let mut command = command(args)?;
    let program = PathBuf::from(command.get_program());
    let failed = || SparkError::file("run", &program);
    let mut signals = Signals::new(FORWARDED.map(|it| it as i32)).map_err(failed())?;
    let mut executor = command.spawn().map_err(failed())?;
    let pid = Pid::from_raw(executor.id() as i32);
    let forwarding = signals.handle();
    thread::spawn(move || {
        signals.forever().for_each(|it| _ = kill(pid, Signal::try_from(it).ok()))
    });
    let status = executor.wait().map_err(failed())?;
    forwarding.close();
    if let Some((sandbox, output)) = sandbox().zip(local_output::find(started)) {
        let _ = fs::write(sandbox.join(LOCAL_OUTPUT_FILE), output.as_os_str().as_encoded_bytes());
    }
    let Some(signal) = status.signal() else {
        return Ok(exit_code::of_exit(status.code().unwrap_or(1)));
    };
    let _ = emulate_default_handler(signal);
    Ok(exit_code::of_signal(signal))
}

fn command(args: &ExecutorArgs) -> Result<Command, SparkError> {
    let spark = Spark::find()?;
    if spark.version != args.spark {
        let Spark { home, version: found } = spark;
        return Err(SparkError::OtherSpark { home, found, wanted: args.spark.clone() });
    }
    let unreachable =
        |source| SparkError::DriverUnreachable { address: args.driver.clone(), source };
    let address = match own_address(&args.driver).map_err(unreachable)? {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    };
    let mut command = spark.command("spark-class");
    command.args(&args.arguments).args(["--hostname", &address]);
    command.envs(ADDRESS_VARIABLES.map(|name| (name, &address)));
    for (name, first) in [("PYTHONPATH", &args.directory), ("LD_LIBRARY_PATH", &args.library_path)]
    {
        let Some(first) = first else { continue };
        let rest = env::var(name).ok().filter(|rest| !rest.is_empty());
        let list: Vec<_> = [first.display().to_string()].into_iter().chain(rest).collect();
        command.env(name, list.join(":"));
    }
    if let Some(sandbox) = sandbox() {
        // A killed executor deletes no shuffle files. A private /tmp goes at once, a sandbox later, the node's /tmp never.
        if Visibility::of_this_task().is_some() {
            command.env_remove("MESOS_SANDBOX");
        } else if variable("SPARK_LOCAL_DIRS").is_none() {
            command.env("SPARK_LOCAL_DIRS", &sandbox);
        }
        // Spark copies the application's files here.
        command.current_dir(sandbox);
    }
    Ok(command)
}

/// The address from which this node reaches the driver.
fn own_address(driver: &str) -> io::Result<IpAddr> {
    let mut result = Err(io::ErrorKind::NotFound.into());
    for address in driver.to_socket_addrs()? {
        result = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT);
        if result.is_ok() {
            break;
        }
    }
    Ok(result?.local_addr()?.ip())
}
