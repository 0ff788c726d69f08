//! Generates the references of the command line and of the settings.

use std::fmt::Debug;

use clap::Command;
use headroom_allocator_service::config::{
    self as allocator, GrantConfig, RoleConfig, WebhookConfig,
};
use headroom_test_support::{check_reference, table};

use crate::help;

/// Help that does not depend on the terminal or the environment.
fn reproducible(command: Command) -> Command {
    command.term_width(100).mut_args(|arg| arg.hide_env_values(true)).mut_subcommands(reproducible)
}

/// The help of a command and of all below it. Only the top one has the global options.
fn help_of(command: &mut Command, parent: &str) -> String {
    let name = format!("{parent} {}", command.get_name()).trim().to_owned();
    let (help, mut is_hidden) = (command.render_long_help().to_string(), false);
    let lines = help.lines().map(str::trim_end).filter(|line| {
        if !line.is_empty() && !line.starts_with(' ') {
            is_hidden = !parent.is_empty() && line.starts_with(crate::GLOBAL);
        }
        !is_hidden
    });
    let help = lines.collect::<Vec<_>>().join("\n");
    let below =
        command.get_subcommands_mut().filter(|it| !it.is_hide_set() && it.get_name() != "help");
    let below: String = below.map(|command| help_of(command, &name)).collect();
    format!("## {name}\n\n```text\n{}\n```\n\n{below}", help.trim())
}

#[test]
fn the_command_line_is_documented() {
    let mut command = reproducible(help::with_groups(help::command()));
    check_reference("cli.md", &help_of(&mut command, ""));
}

/// A row for each field of a struct: its key, its value in `defaults`, and its doc comment in `source`.
fn keys(prefix: &str, source: &str, defaults: &dyn Debug) -> Vec<[String; 3]> {
    let defaults = format!("{defaults:#?}");
    let start = format!("pub struct {}", defaults.lines().next().unwrap());
    let lines = source.lines().skip_while(|line| *line != start).take_while(|line| *line != "}");
    let (mut rows, mut comment) = (Vec::new(), Vec::new());
    let mut is_skipped = false;
    for line in lines {
        comment.extend(line.strip_prefix("    /// "));
        is_skipped |= line.trim() == "#[serde(skip)]";
        let Some((key, _)) = line.strip_prefix("    pub ").and_then(|it| it.split_once(':')) else {
            continue;
        };
        let text = std::mem::take(&mut comment).join(" ");
        if std::mem::take(&mut is_skipped) {
            continue;
        }
        let field = format!("    {key}: ");
        let value = defaults.lines().find_map(|line| line.strip_prefix(&field)).unwrap();
        // A table has rows of its own.
        if let Some(value) = value.strip_suffix(',') {
            assert!(!text.is_empty(), "the setting {prefix}{key} has no doc comment");
            let (text, default) = match text.split_once(" Default: ") {
                Some((text, default)) => (text, default.trim_end_matches('.').to_owned()),
                None => (text.as_str(), as_toml(value)),
            };
            rows.push([format!("`{prefix}{key}`"), default, text.to_owned()]);
        }
    }
    assert!(!rows.is_empty(), "`{start}` is not in this source");
    rows
}

/// `value`: as `Debug` prints it.
fn as_toml(value: &str) -> String {
    match value {
        "None" | "[]" | "{}" | "\"\"" => "none".to_owned(),
        _ if serde_json::from_str::<serde_json::Value>(value).is_ok() => format!("`{value}`"),
        _ => format!("`\"{}\"`", value.to_lowercase()),
    }
}

#[test]
fn the_settings_are_documented() {
    let source = concat!(
        include_str!("../../allocator/service/src/config.rs"),
        include_str!("../../allocator/service/src/config/role.rs"),
        include_str!("../../allocator/service/src/config/slurm.rs"),
        include_str!("../../allocator/service/src/config/webhook.rs"),
        include_str!("../../crates/server/src/log.rs"),
    );
    let (allocator, agent) =
        (allocator::Config::default(), headroom_agent::config::Config::default());
    let of_allocator = [
        keys("", source, &allocator),
        keys("tls.", source, &allocator.tls),
        keys("lending.", source, &allocator.lending),
        keys("roles.NAME.", source, &RoleConfig::default()),
        keys("grants.NAME.", source, &GrantConfig::default()),
        keys("slurm_aliases.", source, &allocator.slurm_aliases),
        keys("slurm_aliases.partitions.NAME.", source, &allocator::SlurmAlias::default()),
        keys("webhooks.NAME.", source, &WebhookConfig::default()),
        keys("completed.", source, &allocator.completed),
        keys("log.", source, &allocator.log),
    ];
    let of_agent = [
        keys("", include_str!("../../agent/src/config.rs"), &agent),
        keys("log.", source, &agent.log),
    ];
    let [allocator, agent] = [of_allocator.concat(), of_agent.concat()]
        .map(|rows| table(["key", "default", "meaning"], rows));
    check_reference(
        "settings.md",
        &format!("## allocator.toml\n\n{allocator}\n## agent.toml\n\n{agent}"),
    );
}
