//! Starts Spark's driver on this machine, with the plug-in.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs as _, UdpSocket};
use std::os::fd::IntoRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{self, Command};
use std::{env, io};

use headroom_client::Allocators;
use headroom_types::names::shell_word;
use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;

use super::arguments::{IMAGE_SETTING, Submission};
use super::error::SparkError;
use super::installation::{Spark, sandbox, variable};
use super::job_plan::OWN_BINARY;
use super::plugin;
use crate::failure::Failure;
use crate::render::output::Output;

/// Without an address, the plug-in has `spark-backend` submit its executors.
const MASTER: &str = "spark+headroom://";
pub(super) const ADDRESS: &str = "HEADROOM_ADDRESS";
/// With these, Spark neither listens at a name nor hands it out. Names may be unknown elsewhere, or lead to loopback.
pub(super) const ADDRESS_VARIABLES: [&str; 2] = ["SPARK_LOCAL_IP", "SPARK_LOCAL_HOSTNAME"];

/// Replaces this process by Spark's `spark-submit`. Returns only if that fails.
pub(super) fn exec(submission: &Submission, address: &Allocators) -> SparkError {
    match command(submission, address) {
        Ok(mut command) => {
            SparkError::file("run", command.get_program().to_owned())(command.exec())
        }
        Err(error) => error,
    }
}

fn command(submission: &Submission, address: &Allocators) -> Result<Command, SparkError> {
    let spark = Spark::find()?;
    plugin::check_installed(&spark)?;
    let mut command = spark.command("spark-submit");
    command.args(arguments(submission)).envs(environment(submission, address)?);
    Ok(command)
}

pub(super) fn print_environment(
    submission: &Submission,
    address: &Allocators,
    output: Output,
) -> Result<(), Failure> {
    let mut variables = environment(submission, address)?;
    let words: Vec<_> = arguments(submission).map(|word| shell_word(&word)).collect();
    variables.insert("PYSPARK_SUBMIT_ARGS", format!("{} pyspark-shell", words.join(" ")));
    output.either(&variables, || {
        let line = |(name, value): (_, &String)| format!("export {name}={}", shell_word(value));
        variables.iter().map(line).collect::<Vec<_>>().join("\n")
    })
}

fn arguments(submission: &Submission) -> impl Iterator<Item = String> {
    let image = submission.image.iter();
    let image = image.flat_map(|image| ["--conf".to_owned(), format!("{IMAGE_SETTING}={image}")]);
    let own = ["--master", MASTER, "--deploy-mode", "client"].map(str::to_owned);
    own.into_iter().chain(image).chain(submission.words())
}

fn environment(
    submission: &Submission,
    address: &Allocators,
) -> Result<BTreeMap<&'static str, String>, SparkError> {
    let binary = own_binary(submission.prints_env).map_err(SparkError::file("open", OWN_BINARY))?;
    let mut variables = BTreeMap::from([
        ("SPARK_SUBMIT_OPTS", plugin::java_options("SPARK_SUBMIT_OPTS", "")?),
        ("HEADROOM_BINARY", binary.display().to_string()),
    ]);
    // The variable may have more than is ever printed of an address, such as a password.
    let named = env::var(ADDRESS).ok().and_then(|text| text.parse::<Allocators>().ok());
    if named.is_none_or(|named| named.to_string() != address.to_string()) {
        variables.insert(ADDRESS, address.to_string());
    }
    if ADDRESS_VARIABLES.iter().all(|name| variable(name).is_none())
        && let Some(own) = own_address(address)
    {
        variables.extend(ADDRESS_VARIABLES.map(|name| (name, own.to_string())));
    }
    // Executors would look for this machine's Python in their image.
    if submission.image.is_some()
        && let Ok(python) = env::var("PYSPARK_PYTHON")
    {
        let python = env::var("PYSPARK_DRIVER_PYTHON").unwrap_or(python);
        variables.insert("PYSPARK_DRIVER_PYTHON", python);
        variables.insert("PYSPARK_PYTHON", "python3".to_owned());
    }
    Ok(variables)
}

/// A path by which the driver can run this binary. `is_printed`: this process does not become the driver.
fn own_binary(is_printed: bool) -> io::Result<PathBuf> {
    if is_printed || sandbox().is_none() {
        return env::current_exe();
    }
    // A task may not see its node's binary. The descriptor stays open in the driver.
    let descriptor = open(OWN_BINARY, OFlag::O_PATH, Mode::empty())?.into_raw_fd();
    Ok(format!("/proc/{}/fd/{descriptor}", process::id()).into())
}

/// The address from which this machine reaches the allocator, unless that is on loopback. No packet is sent.
fn own_address(address: &Allocators) -> Option<IpAddr> {
    let allocator = address.place().to_socket_addrs().ok()?.find(|it| it.is_ipv4())?;
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect(allocator).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_loopback())
}
