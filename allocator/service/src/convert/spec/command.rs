//! Checks commands.

use crate::convert::{MAX_NAME_BYTES, Wrong, at_most, plain, wrong};
use headroom_proto::v1;
use prost::Message as _;

/// Maximum number of environment variables.
pub(crate) const MAX_VARIABLES: usize = 1_024;
/// Maximum number of URIs that are fetched for a command.
pub(crate) const MAX_URIS: usize = 128;
/// Maximum size of a command with its environment, in bytes.
pub(crate) const MAX_COMMAND_BYTES: usize = 128 << 10;

/// Checks a command. `has_image` says whether it runs in an image, which can have its own command.
pub(super) fn check(
    field: &dyn Fn(&str) -> String,
    command: &v1::Command,
    has_image: bool,
) -> Result<(), Wrong> {
    let what = field("command");
    match (command.shell.is_empty(), command.argv.is_empty()) {
        (true, true) if !has_image => return Err(wrong(what, "give shell or argv")),
        (false, false) => return Err(wrong(what, "give shell or argv, not both")),
        (true, false) if command.argv[0].is_empty() && !has_image => {
            return Err(wrong(what, "argv[0] is empty"));
        }
        _ => {}
    }
    at_most(field("command.environment"), command.environment.len(), MAX_VARIABLES)?;
    if command.encoded_len() > MAX_COMMAND_BYTES {
        return Err(wrong(what, format_args!("has more than {MAX_COMMAND_BYTES} bytes")));
    }
    for name in command.environment.keys() {
        if name.is_empty() || name.contains('=') {
            let problem = format_args!("{name:?} is not a valid variable name");
            return Err(wrong(field("command.environment"), problem));
        }
    }
    let environment = command.environment.iter().flat_map(|(name, value)| [name, value]);
    if environment.chain(&command.argv).chain([&command.shell]).any(|text| text.contains('\0')) {
        return Err(wrong(what, "has a NUL character"));
    }
    plain(field("command.user"), command.user.clone(), MAX_NAME_BYTES)?;
    at_most(field("command.uris"), command.uris.len(), MAX_URIS)?;
    command.uris.iter().try_for_each(|uri| check_uri(field, uri))
}

/// Checks the parts of a URI that do not depend on the agent. If the agent cannot fetch it, the task
/// fails.
fn check_uri(field: &dyn Fn(&str) -> String, uri: &v1::Uri) -> Result<(), Wrong> {
    let what = field("command.uris");
    if uri.value.trim().is_empty() || uri.value.contains('\0') {
        return Err(wrong(what, format_args!("{:?} is not a URI", uri.value)));
    }
    let name = &uri.output_file;
    let is_inside = !name.starts_with('/') && name.split('/').all(|step| step != "..");
    if !is_inside || name.contains('\0') {
        let problem = format_args!("output_file {name:?} is not a path inside the sandbox");
        return Err(wrong(what, problem));
    }
    Ok(())
}
