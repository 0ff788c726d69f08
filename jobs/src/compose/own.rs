//! The keys below `x-headroom`, which Docker Compose ignores.

use super::{
    error::Error,
    fields::{Fields, Unread},
    node::Value,
};

const KEY: &str = "x-headroom";
const PATH: &str = "x-headroom.";

/// Of the whole file.
pub(super) fn spread(file: &mut Fields, unread: &mut Unread) -> Result<bool, Error> {
    let Some(mut own) = file.below(KEY, PATH)? else { return Ok(false) };
    let spread = own.flag("spread")?;
    own.close(unread);
    Ok(spread)
}

/// The command of a service without an image: a line for the shell, or a list of words.
pub(super) fn process(
    service: &mut Fields,
    unread: &mut Unread,
) -> Result<Option<Vec<String>>, Error> {
    let Some(mut own) = service.below(KEY, PATH)? else { return Ok(None) };
    let command = own.take("command");
    own.close(unread);
    let Some(node) = command else { return Ok(None) };
    if let Value::Text { text, .. } = &node.value {
        return Ok(Some(["/bin/sh", "-c", text].map(str::to_owned).to_vec()));
    }
    let words = node.into_list("command")?.into_iter().map(|word| word.into_text("command"));
    words.collect::<Result<_, _>>().map(Some)
}
