//! The first layout had `agent.json`, `containers/<id>` and `sandboxes/<framework>/<task>/<container>` at the top of the
//! state directory. Later agents have moved those, and left links in their place.

use super::{dirs, edit};
use headroom_agent_runtime::containers::{Layout, state_files::SPEC_FILE};
use headroom_agent_state::{checkpoint::CheckpointError, identity};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

pub(super) fn old_containers(layout: &Layout) -> PathBuf {
    layout.state().join("containers")
}

pub(super) fn convert(layout: &Layout) -> Result<(), CheckpointError> {
    let old_identity = layout.state().join(identity::FILE);
    for (old, new) in [
        (old_identity, layout.meta().join(identity::FILE)),
        (old_containers(layout), layout.containers()),
    ] {
        if old.is_symlink() {
            fs::remove_file(&old).map_err(failed(&old))?;
        } else if old.exists() && !new.exists() {
            fs::rename(&old, new).map_err(failed(&old))?;
        }
    }
    let old = layout.state().join("sandboxes");
    let (agent, _) = identity::known(&layout.meta());
    if agent.is_empty() || !old.exists() {
        return Ok(());
    }
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    for framework in dirs(&old) {
        for task in dirs(&framework) {
            let runs = layout.runs(&agent, &name(&framework), &name(&task));
            for entry in fs::read_dir(&task).map_err(failed(&task))? {
                let sandbox = entry.map_err(failed(&task))?.path();
                let id = name(&sandbox);
                edit(&layout.container(&id).join(SPEC_FILE), |spec| {
                    spec["sandbox"] = runs.join(&id).to_string_lossy().into();
                })?;
                if sandbox.is_symlink() {
                    fs::remove_file(&sandbox).map_err(failed(&sandbox))?;
                } else {
                    Layout::move_sandbox(&sandbox, &runs).map_err(failed(&sandbox))?;
                }
            }
            // A directory stays if something unknown is left in it.
            let _ = fs::remove_dir(task);
        }
        let _ = fs::remove_dir(framework);
    }
    let _ = fs::remove_dir(old);
    Ok(())
}

fn failed(path: &Path) -> impl Fn(io::Error) -> CheckpointError {
    move |error| CheckpointError::io(path, "migrate", error)
}
