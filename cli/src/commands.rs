//! The commands of `headroom`, with the names that people guess. `help.rs` has their groups.

pub(crate) mod agent;
pub(crate) mod agents;
pub(crate) mod allocator;
pub(crate) mod completions;
pub(crate) mod cp;
pub(crate) mod doctor;
pub(crate) mod down;
pub(crate) mod events;
pub(crate) mod exec;
pub(crate) mod forward;
pub(crate) mod frameworks;
pub(crate) mod gang;
pub(crate) mod inspect;
pub(crate) mod invite;
pub(crate) mod job;
pub(crate) mod join;
pub(crate) mod kill;
pub(crate) mod lending;
pub(crate) mod limit;
pub(crate) mod local;
pub(crate) mod logs;
pub(crate) mod maintenance;
pub(crate) mod manual;
pub(crate) mod members;
pub(crate) mod owners;
pub(crate) mod processes;
pub(crate) mod proxy;
pub(crate) mod ps;
pub(crate) mod queue;
pub(crate) mod quota;
pub(crate) mod registry;
pub(crate) mod reserve;
pub(crate) mod roles;
pub(crate) mod run;
pub(crate) mod secret;
pub(crate) mod secure;
pub(crate) mod simulate;
pub(crate) mod slurm;
pub(crate) mod spark;
pub(crate) mod status;
pub(crate) mod top;
pub(crate) mod trial;
pub(crate) mod up;
pub(crate) mod usage;
pub(crate) mod version;
pub(crate) mod wait;
pub(crate) mod why;
pub(crate) mod yarn;

use clap::Subcommand;

use crate::local_node;

#[derive(Debug, Subcommand)]
// A start defines only the flags of the command that it runs. `help::command` has all.
#[command(defer = true)]
pub(crate) enum Command {
    Up(Box<up::UpArgs>),
    Down(down::DownArgs),
    Allocator(Box<allocator::AllocatorArgs>),
    Agent(Box<agent::AgentArgs>),
    Invite(invite::InviteArgs),
    Join(Box<join::JoinArgs>),
    Doctor(doctor::DoctorArgs),
    /// List member nodes, users and tokens, with their rights
    Members,
    Grant(members::GrantArgs),
    Revoke(members::RevokeArgs),
    Token(members::TokenArgs),
    Secret(secret::SecretArgs),
    Secure(secure::SecureArgs),
    Proxy(proxy::ProxyArgs),
    /// Print the cluster's CA certificate, for HTTPS clients
    Ca,
    Key(members::KeyArgs),
    Run(Box<run::args::RunArgs>),
    Gang(Box<gang::GangArgs>),
    Job(job::JobArgs),
    Ps(ps::PsArgs),
    Logs(logs::LogsArgs),
    Inspect(inspect::InspectArgs),
    Exec(exec::ExecArgs),
    Processes(processes::ProcessesArgs),
    Cp(cp::CpArgs),
    Forward(forward::ForwardArgs),
    Wait(wait::WaitArgs),
    Kill(kill::KillArgs),
    Why(why::WhyArgs),
    Queue(queue::QueueArgs),
    Usage(usage::UsageArgs),
    /// Show the cluster's utilization and problems
    Status(local_node::LocalFlag),
    Top(top::TopArgs),
    Events(events::EventsArgs),
    Owners(owners::OwnersArgs),
    Lending(lending::LendingArgs),
    /// List roles, their weights and rights
    Roles,
    Role(roles::RoleArgs),
    Quota(quota::QuotaArgs),
    Limit(limit::LimitArgs),
    /// List the resources that are reserved for roles
    Reservations,
    Reserve(reserve::ReserveArgs),
    Unreserve(reserve::UnreserveArgs),
    Volume(reserve::VolumeArgs),
    /// List nodes with their utilization and status
    #[command(alias = "nodes")]
    Agents,
    Deactivate(agents::DeactivateArgs),
    Drain(agents::DrainArgs),
    Reactivate(agents::ReactivateArgs),
    Gone(agents::GoneArgs),
    Maintenance(maintenance::MaintenanceArgs),
    /// List frameworks
    Frameworks,
    Teardown(frameworks::TeardownArgs),
    Registry(registry::RegistryArgs),
    Yarn(yarn::YarnArgs),
    Slurm(slurm::SlurmArgs),
    SparkSubmit(spark::SparkSubmitArgs),
    Simulate(simulate::SimulateArgs),
    Completions(completions::CompletionsArgs),
    /// Print the manual page
    Manual,
    /// Print the version
    Version,
}

impl Command {
    pub(crate) const fn has_exit_code_of_task(&self) -> bool {
        matches!(
            self,
            Self::Run(_) | Self::Gang(_) | Self::Wait(_) | Self::Exec(_) | Self::SparkSubmit(_)
        )
    }
}
