//! `headroom join`: takes an invitation, and becomes what it says.

use std::io::{self, IsTerminal as _, Read as _};
use std::path::Path;

use clap::Args;
use headroom_agent::config::{Config, Flags, JoinSettings};
use headroom_agent::daemon::DaemonError;
use headroom_agent::daemon::boxed;
use headroom_agent::link::membership::make_directory;
use headroom_agent::node::hostname;
use headroom_agent_cgroups::{CgroupError, DEFAULT_PARENT, Hierarchy};
use headroom_client::{Allocators, Client};
use headroom_proto::v1;
use headroom_server::{log, ownership::keep_owner};
use headroom_tls::{Guest, Invitation, Membership, Trust};
use serde::Serialize;

use crate::failure::Failure;
use crate::render::output::{Output, note};
use crate::sign_in;
use crate::signals::Signals;

/// More than an invitation has.
const MAX_INPUT: u64 = 64 << 10;
const ACTION: &str = "cannot join";

/// Join a cluster with an invitation, as a node or as a user
///
/// Reads the output of `headroom invite` from standard input, which keeps its secret out of the process list. A node
/// then runs the agent until Ctrl-C; its tasks keep running, and `headroom agent` starts it again. The agent's flags
/// are stored, and apply to every later start.
#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// Join without starting the agent
    #[arg(long)]
    no_start: bool,
    #[command(flatten)]
    agent: Flags,
}

/// What has become of this machine or person.
#[derive(Serialize)]
struct Joined {
    allocators: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    /// The stored flags of a node, as `key = value`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    settings: Vec<String>,
}

pub(crate) async fn join(args: &JoinArgs, output: Output) -> Result<(), Failure> {
    let invitation = read()?;
    match invitation.guest {
        Guest::Node | Guest::LendOnlyNode => join_node(args, &invitation, output).await,
        Guest::Person => sign_in(&invitation, output).await,
        Guest::Allocator => {
            Err(usage("this invitation is for an allocator: `headroom allocator --join`"))
        }
    }
}

fn read() -> Result<Invitation, Failure> {
    let failed = |source| Failure::Io { action: "cannot read the invitation", source };
    let mut text = String::new();
    if io::stdin().is_terminal() {
        eprintln!("Paste the output of `headroom invite`:");
        io::stdin().read_line(&mut text).map_err(failed)?;
    } else {
        io::stdin().take(MAX_INPUT).read_to_string(&mut text).map_err(failed)?;
    }
    text.parse().map_err(usage)
}

async fn join_node(
    args: &JoinArgs,
    invitation: &Invitation,
    output: Output,
) -> Result<(), Failure> {
    let lend_only = args.agent.lend_only || invitation.guest == Guest::LendOnlyNode;
    let flags = Flags { lend_only, ..args.agent.clone() };
    let config = Config::load(&flags).map_err(usage)?;
    // Before the invitation is used up.
    if config.lend_only
        && !args.no_start
        && config.cgroup_parent == DEFAULT_PARENT
        && let Err(error) = Hierarchy::detect().and_then(|found| found.try_create())
        && !matches!(error, CgroupError::NoController { .. })
    {
        return Err(failed(format_args!(
            "a node that only lends needs cgroups: {error}; see `headroom doctor`"
        )));
    }
    let directory = make_directory(&config)
        .map_err(|source| Failure::Io { action: "cannot create the agent's directory", source })?;
    let (agent_id, instance) = headroom_agent_state::identity::known(&directory);
    let hostname = hostname(&config);
    let request = v1::JoinRequest { secret: String::new(), hostname, agent_id, instance };
    let key = keep_owner(&directory, || Membership::key(&directory));
    let joined = ask(invitation, key.map_err(failed)?.map_err(failed)?, request).await?;
    if joined.is_gone {
        return Err(usage(format_args!(
            "an operator has removed this agent permanently: stop it, remove {}, and paste the invitation again",
            config.state_dir.display()
        )));
    }
    // The text of an encrypted ensemble's URL lacks its certificates.
    let given =
        flags.allocator.as_ref().map(ToString::to_string).filter(|it| !it.starts_with("zks:"));
    let membership =
        Membership::new(given.unwrap_or(joined.allocators), invitation.cluster, String::new());
    let (allocators, settings) = (membership.allocators.clone(), JoinSettings::of(&directory));
    let before = settings.lines();
    keep_owner(&directory, || store(&directory, &flags, &membership)).map_err(failed)??;
    let reported = Joined { allocators, name: String::new(), settings: settings.lines() };
    output.either(&reported, || describe(args, &config, &reported, settings.path()))?;
    if args.no_start { Ok(()) } else { run(config, reported.settings != before).await }
}

/// The flags come first: an agent that is a member must never start without them.
fn store(directory: &Path, flags: &Flags, membership: &Membership) -> Result<(), Failure> {
    let settings = JoinSettings::of(directory);
    let path = settings.path().display();
    settings.add(flags).map_err(|error| failed(format_args!("{path}: {error}")))?;
    membership.save(directory).map_err(failed)
}

fn describe(args: &JoinArgs, config: &Config, joined: &Joined, file: &Path) -> String {
    let state_dir = match config.state_dir == Config::default().state_dir {
        true => String::new(),
        false => format!(" --state-dir {}", config.state_dir.display()),
    };
    let next = match args.no_start {
        true => format!("start its agent with `headroom agent{state_dir}`"),
        false => format!(
            "its agent runs until Ctrl-C, tasks run on, and `headroom agent{state_dir}` starts it again"
        ),
    };
    let text = format!("this machine is a member of the cluster at {}; {next}", joined.allocators);
    match joined.settings.as_slice() {
        [] => text,
        settings => format!(
            "{text}\nevery start of the agent uses {} (stored in {})",
            settings.join(", "),
            file.display()
        ),
    }
}

async fn sign_in(invitation: &Invitation, output: Output) -> Result<(), Failure> {
    let directory = sign_in::make_directory().map_err(|source| Failure::Io {
        action: "cannot create the directory for the key",
        source,
    })?;
    let key = Membership::key(&directory).map_err(failed)?;
    let joined = ask(invitation, key, v1::JoinRequest::default()).await?;
    let (allocators, name) = (joined.allocators, joined.name);
    let membership = Membership::new(allocators.clone(), invitation.cluster, name.clone());
    membership.save(&directory).map_err(failed)?;
    output.either(
        &Joined { allocators: allocators.clone(), name: name.clone(), settings: Vec::new() },
        || format!("signed in to {allocators} as {name}; `headroom status` shows the cluster"),
    )
}

/// Shows the invitation's secret only to who proves the cluster's key.
async fn ask(
    invitation: &Invitation,
    key: headroom_tls::Key,
    request: v1::JoinRequest,
) -> Result<v1::JoinResponse, Failure> {
    let trust = Trust::new(invitation.cluster, key).map_err(failed)?;
    let places: Allocators = invitation.allocators.parse().map_err(usage)?;
    let client = Client::connect(&places.trusting(Some(trust))).await?;
    let request = v1::JoinRequest { secret: invitation.secret.reveal(), ..request };
    let joined = client.access().join(request).await;
    Ok(joined.map_err(|status| client.error(ACTION, &status))?.into_inner())
}

async fn run(config: Config, has_new_settings: bool) -> Result<(), Failure> {
    log::init(&config.log).map_err(usage)?;
    let (mut signals, _third_signal) = Signals::listen()?;
    let stop = Box::pin(async move { _ = signals.next().await });
    match boxed::run(config, stop).await {
        Err(DaemonError::Locked(_)) => {
            note("its agent runs already, and follows the new membership by itself");
            if has_new_settings {
                note("restart it to apply the new settings; its tasks run on");
            }
            Ok(())
        }
        ended => ended.map_err(failed),
    }
}

fn usage(fault: impl std::fmt::Display) -> Failure {
    Failure::Usage(fault.to_string())
}

fn failed(fault: impl std::fmt::Display) -> Failure {
    Failure::Call { action: ACTION, message: fault.to_string() }
}
