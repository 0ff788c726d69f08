//! Starts an executor in its job. What would keep it from working is found before Java starts, and has a clear message.

use std::io;
use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use clap::Args;
use headroom_server::isolation_hint::Visibility;
use serde_json::json;

use super::driver::ADDRESS_VARIABLES;
use super::error::SparkError;
use super::installation::{Spark, sandbox, variable};
use super::plugin;

pub(super) const COMMAND: &str = "spark-executor";
/// The exit code if no executor of this application can work on this node: `EX_CONFIG` of sysexits.h.
pub(super) const CANNOT_START: u8 = 78;
const JAVA_OPTIONS: &str = "SPARK_EXECUTOR_OPTS";
const RESOURCES_FILE: &str = "headroom-resources.json";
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
    /// How many GPUs the job has
    #[arg(long, default_value_t = 0)]
    gpus: u32,
    /// For spark-class
    #[arg(last = true)]
    arguments: Vec<String>,
}

/// Replaces this process by the executor. Returns only if that fails.
pub(super) fn exec(args: &ExecutorArgs) -> SparkError {
    match command(args) {
        Ok(mut command) => {
            SparkError::file("run", command.get_program().to_owned())(command.exec())
        }
        Err(error) => error,
    }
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
    if args.gpus > 0 {
        command.arg("--resourcesFile").arg(write_resources(args.gpus)?);
    }
    // Another release's plug-in may not check that the driver sees the executor's output.
    plugin::check_installed(&spark)?;
    command.env(JAVA_OPTIONS, plugin::java_options(JAVA_OPTIONS, "=executor")?);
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

/// Names the job's GPUs to Spark, which then needs no discovery script. CUDA numbers those of a task from 0.
fn write_resources(gpus: u32) -> Result<PathBuf, SparkError> {
    let addresses: Vec<_> = (0..gpus).map(|index| index.to_string()).collect();
    let id = json!({ "componentName": "spark.executor", "resourceName": "gpu" });
    let text = json!([{ "id": id, "addresses": addresses }]).to_string();
    let path = sandbox().unwrap_or_default().join(RESOURCES_FILE);
    fs::write(&path, text).map_err(SparkError::file("write", &path))?;
    Ok(path)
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
