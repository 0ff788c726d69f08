//! Compose files with their `.env`, up to the job that they become.
#![no_main]

use headroom_compose::{
    file::{Request, read},
    tasks,
};
use libfuzzer_sys::fuzz_target;
use std::{collections::BTreeMap, io, path::Path};

fuzz_target!(|text: &str| {
    let (compose, variables) = text.split_once("# .env").unwrap_or((text, ""));
    let read_file = |path: &Path| match path.file_name().and_then(|name| name.to_str()) {
        Some("compose.yaml") => Ok(compose.to_owned()),
        Some(".env") => Ok(variables.to_owned()),
        _ => Err(io::ErrorKind::NotFound.into()),
    };
    match read(&Request::new(Path::new("/nonexistent/shop"), &BTreeMap::new(), &read_file)) {
        Ok(project) => {
            _ = (tasks::job(&project, None), tasks::job(&project, Some(&Default::default())))
        }
        Err(error) => _ = error.to_string(),
    }
});
