//! Converts the commands of tasks, executors and checks.

use headroom_proto::{
    mesos::v1::{CommandInfo, environment::variable},
    v1,
};
use std::collections::BTreeMap;

pub(super) fn command_in(command: &CommandInfo) -> Result<v1::Command, String> {
    let value = command.value.clone().unwrap_or_default();
    if value.is_empty() {
        return Err("command.value is empty: there is nothing to run".to_owned());
    }
    if command.shell() {
        return command_of(value, Vec::new(), command);
    }
    // The first argument is the program's name for itself (`argv[0]`). Headroom uses the program's path.
    let arguments = command.arguments.iter().skip(1).cloned();
    command_of(String::new(), [value].into_iter().chain(arguments).collect(), command)
}

pub(super) fn command_of(
    shell: String,
    argv: Vec<String>,
    command: &CommandInfo,
) -> Result<v1::Command, String> {
    let uris = command.uris.iter().map(|uri| v1::Uri {
        value: uri.value.clone(),
        extract: Some(uri.extract()),
        executable: uri.executable(),
        cache: uri.cache(),
        output_file: uri.output_file.clone().unwrap_or_default(),
        ..v1::Uri::default()
    });
    Ok(v1::Command {
        shell,
        argv,
        environment: environment_in(command)?,
        user: command.user.clone().unwrap_or_default(),
        uris: uris.collect(),
        ..v1::Command::default()
    })
}

fn environment_in(command: &CommandInfo) -> Result<BTreeMap<String, String>, String> {
    let variables = command.environment.as_ref().map(|all| &all.variables[..]);
    let variables = variables.unwrap_or_default().iter().map(|variable| {
        if variable.r#type() == variable::Type::Secret {
            return Err(format!("environment {:?}: secrets are not supported", variable.name));
        }
        Ok((variable.name.clone(), variable.value.clone().unwrap_or_default()))
    });
    variables.collect()
}
