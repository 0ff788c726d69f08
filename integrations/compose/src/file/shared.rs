//! The volumes at the top of the file, and the names of all that services share.

use super::{
    error::Error,
    fields::{Fields, Unread, check_keys},
    node::{Node, Value, normal},
    resources::Volume,
};
use std::{collections::BTreeMap, path::Path};

pub(super) const EXISTS: &str = "an external network or volume is used as it is";

/// `directory` is the caller's.
pub(super) fn volumes(
    file: &mut Fields,
    project: &str,
    directory: &Path,
    unread: &mut Unread,
) -> Result<BTreeMap<String, Volume>, Error> {
    let mut all = BTreeMap::new();
    for (key, node) in file.entries("volumes")? {
        let mut fields = Fields::new(node, "volumes.")?;
        let (name, external) = name(&mut fields, project, &key)?;
        let mut volume = Volume { name, external, ..Volume::default() };
        if external {
            for key in ["driver", "driver_opts", "labels"] {
                fields.ignore(key, EXISTS, unread);
            }
        } else {
            volume.driver = fields.word("driver")?.filter(|driver| driver != "local");
            volume.driver_opts = fields.labels("driver_opts")?;
            volume.labels = fields.labels("labels")?;
        }
        let is_bind = volume.driver_opts.get("o").is_some_and(|options| options == "bind");
        let device = volume.driver_opts.get_mut("device").filter(|device| !device.is_empty());
        if let Some(device) = device.filter(|_| is_bind && volume.driver.is_none()) {
            *device = normal(&directory.join(fields.place.resolve(device))).display().to_string();
        }
        fields.close(unread);
        all.insert(key, volume);
    }
    Ok(all)
}

/// What a definition is called outside of the project, and whether it is external.
pub(super) fn name(fields: &mut Fields, project: &str, key: &str) -> Result<(String, bool), Error> {
    let (external, old_name) = match fields.peek("external") {
        // `external: {name: NAME}` of older files.
        Some(Node { value: Value::Map(_), .. }) => {
            let mut external = fields.entries("external")?;
            check_keys(&external, "external.", &["name"])?;
            let name = external.remove("name");
            (true, name.map(|name| name.into_text("name")).transpose()?)
        }
        _ => (fields.flag("external")?, None),
    };
    let own_name = if external { key.to_owned() } else { format!("{project}_{key}") };
    Ok((fields.word("name")?.or(old_name).unwrap_or(own_name), external))
}
