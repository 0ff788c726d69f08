//! `headroom --help`: the commands in groups, by what people want to do.

mod tips;

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::{Command, CommandFactory as _, FromArgMatches as _, Parser as _};

use crate::Cli;

/// Each group has a heading, and commands with a short description.
const GROUPS: &[(&str, &[(&str, &str)])] = &[
    (
        "Jobs",
        &[
            ("run", "Run a command somewhere in the cluster, as if it ran here"),
            ("gang", "Run N tasks that start together or not at all"),
            ("job", "Manage jobs, and run Docker Compose projects"),
            ("ps", "List tasks"),
            ("logs", "Print the output of a job or task"),
            ("inspect", "Show a job's state, result and attempts"),
            ("exec", "Run a command in a task"),
            ("processes", "List the processes of a task, and what they block on"),
            ("cp", "Copy files to or from a task"),
            ("forward", "Reach a server in a task from this machine"),
            ("wait", "Wait for jobs, and return their exit code"),
            ("kill", "Cancel jobs, or kill tasks"),
            ("why", "Explain why a job waits or is slow, or a node gets no tasks"),
        ],
    ),
    (
        "Monitoring",
        &[
            ("status", "Show the cluster's utilization and problems"),
            ("queue", "Show each user's share, and the waiting jobs in their order"),
            ("usage", "Show what each user has held, used and waited"),
            ("top", "Watch nodes and tasks live"),
            ("events", "Print what has happened, or follow it"),
            ("agents", "List nodes; also `headroom nodes`"),
            ("owners", "List the nodes' own services, and how long they wait"),
            ("lending", "Show what nodes lend, or switch lending on and off"),
        ],
    ),
    (
        "Setup",
        &[
            ("up", "Start a cluster on this machine"),
            ("down", "Stop that cluster, and remove its tasks, cgroups and data"),
            ("invite", "Print an invitation for machines or a person"),
            ("join", "Join a cluster with an invitation"),
            ("doctor", "Check this machine, and show how to fix what is missing"),
            ("allocator", "Run only the allocator"),
            ("agent", "Run only this machine's agent"),
        ],
    ),
    (
        "Maintenance",
        &[
            ("drain", "Kill a node's tasks, and schedule no new ones"),
            ("deactivate", "Stop scheduling tasks on a node"),
            ("reactivate", "Schedule tasks on a node again"),
            ("gone", "Remove a node permanently"),
            ("maintenance", "Schedule maintenance windows"),
            ("registry", "Back up and restore the allocator's state"),
        ],
    ),
    (
        "Roles and reservations",
        &[
            ("roles", "List roles and their shares"),
            ("role", "Change a role"),
            ("quota", "Guarantee resources to a role, or limit it"),
            ("limit", "Limit the resources, run time and jobs of users"),
            ("reservations", "List the resources that are reserved for roles"),
            ("reserve", "Reserve resources of a node for a role"),
            ("unreserve", "Release a reservation"),
            ("volume", "Create and destroy persistent volumes"),
        ],
    ),
    (
        "Access control",
        &[
            ("members", "List member nodes, users and tokens"),
            ("grant", "Set the rights of a user or framework"),
            ("revoke", "Revoke keys, rights or an invitation"),
            ("token", "Manage tokens for frameworks"),
            ("secret", "Store secrets for your jobs"),
            ("secure", "Require authentication from other machines"),
            ("proxy", "Let plain HTTP clients reach a closed cluster"),
            ("ca", "Print the cluster's certificate"),
            ("key", "Back up or restore the cluster's key"),
        ],
    ),
    (
        "Frameworks",
        &[
            ("frameworks", "List frameworks"),
            ("teardown", "Remove a framework and kill its tasks"),
            ("slurm", "Install Slurm's commands, for Dask, Nextflow and Snakemake"),
            ("spark-submit", "Run a Spark application"),
            ("yarn", "Run Hadoop YARN on the cluster"),
        ],
    ),
];
/// What `headroom run -h` prints.
const RUN_SUMMARY: &str = include_str!("help/run.txt");
/// The group of all other commands.
const OTHERS: &str = "Other";
/// As wide as the longest name of a command.
const NAMES: usize = 13;

/// The whole command line, with the flags and texts of all commands.
pub(crate) fn command() -> Command {
    let mut command = Cli::command();
    command.build();
    command
}

/// Parses a command line. Its first argument is the program's name.
pub(crate) fn parse(arguments: Vec<OsString>) -> Cli {
    // Most command lines need no help page, and preparing it would double the time of a start.
    Cli::try_parse_from(&arguments).unwrap_or_else(|_| parse_with_help(arguments))
}

fn parse_with_help(arguments: Vec<OsString>) -> Cli {
    let mut command = with_groups(command());
    if arguments.iter().find(|it| *it == "-h" || *it == "--help").is_some_and(|it| it == "-h") {
        command = command.mut_subcommand("run", |run| run.override_help(RUN_SUMMARY));
    }
    let first = arguments.get(1).map(|it| it.to_string_lossy().into_owned()).unwrap_or_default();
    let parsed = command.try_get_matches_from_mut(with_flag(arguments));
    let parsed = parsed.and_then(|matches| Cli::from_arg_matches(&matches));
    parsed.unwrap_or_else(|mut error| {
        tips::add(&mut error, &first);
        error.format(&mut command).exit()
    })
}

/// `headroom help run` means `headroom run --help`.
fn with_flag(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if arguments.get(1).is_some_and(|first| first == "help") {
        arguments.remove(1);
        let flag = if arguments.len() > 1 { "--help" } else { "-h" };
        arguments.push(flag.into());
    }
    arguments
}

/// Clap has one list of all commands, in place of which this writes the groups.
pub(crate) fn with_groups(command: Command) -> Command {
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n\nCommands:".to_owned();
    for (heading, commands) in GROUPS {
        add(&mut text, heading, commands.iter().copied());
    }
    let about =
        |command: &Command| command.get_about().map(ToString::to_string).unwrap_or_default();
    let others: Vec<_> =
        command.get_subcommands().filter(|it| !is_grouped(it.get_name())).collect();
    let others: Vec<_> = others.iter().map(|it| (it.get_name(), about(it))).collect();
    add(&mut text, OTHERS, others.iter().map(|(name, about)| (*name, about.as_str())));
    text += "\n\n`headroom help COMMAND` explains a command.\n\nOptions:\n{options}{after-help}";
    command.help_template(text)
}

fn is_grouped(name: &str) -> bool {
    GROUPS.iter().any(|(_, commands)| commands.iter().any(|(known, _)| *known == name))
}

fn add<'a>(text: &mut String, heading: &str, commands: impl Iterator<Item = (&'a str, &'a str)>) {
    // Writing to a String cannot fail.
    let _ = write!(text, "\n {heading}");
    for (name, about) in commands {
        let _ = write!(text, "\n  {name:NAMES$} {about}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_of_a_group_exists_once() {
        let command = command();
        let mut names: Vec<_> =
            GROUPS.iter().flat_map(|(_, of)| *of).map(|(name, _)| *name).collect();
        for name in &names {
            assert!(command.find_subcommand(name).is_some(), "{name}");
        }
        names.sort_unstable();
        let count = names.len();
        names.dedup();
        assert_eq!(names.len(), count);
    }

    #[test]
    fn all_commands_are_on_the_page_in_one_line_each() {
        let help = with_groups(command()).render_help().to_string();
        for command in command().get_subcommands() {
            let start = format!("\n  {:NAMES$} ", command.get_name());
            assert!(help.contains(&start), "no {start:?} in {help}");
        }
        assert!(help.contains("--version") && help.contains("--address"), "{help}");
        assert!(help.lines().all(|line| line.chars().count() <= 100), "{help}");
    }

    #[test]
    fn the_summary_of_run_fits_on_a_screen_and_has_real_flags() {
        assert!(
            RUN_SUMMARY.lines().count() < 24 && RUN_SUMMARY.lines().all(|line| line.len() < 80)
        );
        let full =
            command().find_subcommand_mut("run").expect("run").render_long_help().to_string();
        for line in RUN_SUMMARY.lines().filter(|line| line.starts_with("  ")) {
            let flags =
                Vec::from_iter(line.split_whitespace().take_while(|it| it.starts_with('-')));
            assert!(full.contains(&format!("  {}", flags.join(" "))), "{line}");
        }
    }

    #[test]
    fn help_is_a_command_too() {
        let meant = |line: &str| with_flag(line.split(' ').map(OsString::from).collect());
        assert_eq!(meant("headroom help"), ["headroom", "-h"]);
        assert_eq!(meant("headroom help role set"), ["headroom", "role", "set", "--help"]);
        assert_eq!(meant("headroom ps"), ["headroom", "ps"]);
    }
}
