//! Fetching a task's files before it runs: a child of the supervisor that is as the task will be, by
//! cgroup, user and limits, and that ends with a kill as the task would.

use super::child::{Role, prepare};
use super::plan::Plan;
use super::signals;
use crate::containers::{ContainerSpec, Layout, SupervisorSpec, batch::container_of};
use crate::inputs;
use headroom_agent_core::{failure::StartFailure, full_disk};
use headroom_agent_fetcher::Uri;
use headroom_archive::Selection;
use headroom_linux::log_line;
use std::fs::File;
use std::io::Write as _;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};

const NO_SETTINGS: &str = "this agent's settings for fetching are missing";

/// A supervisor works in the directory of its container.
fn layout() -> Option<Layout> {
    Layout::of_container(&std::env::current_dir().ok()?)
}

/// Whether the agent has to download or verify one of the task's input files.
pub(super) fn needs_download(launch: &SupervisorSpec) -> bool {
    let is_cached = |uri| layout().is_some_and(|layout| inputs::is_ready(&layout, uri));
    // Each one has to count as used.
    launch.spec.uris.iter().filter(|uri| uri.is_input() && !is_cached(uri)).count() > 0
}

/// Waits until the node's cache has the task's input files, and exits.
pub(super) fn become_downloader(plan: &Plan<'_>, launch: &SupervisorSpec) -> ! {
    let _ = signals::reset();
    let mut uris = launch.spec.uris.iter().filter(|uri| uri.is_input());
    let layout = layout().ok_or_else(|| NO_SETTINGS.to_owned().into());
    exit(plan, layout.and_then(|layout| uris.try_for_each(|uri| inputs::request(&layout, uri))))
}

/// Waits until the node's cache has the task's image, and exits.
pub(super) fn await_image(plan: &Plan<'_>, launch: &SupervisorSpec) -> ! {
    let _ = signals::reset();
    let mut request = format!("{}{}", inputs::IMAGE_OF, container_of(&launch.spec.id));
    if launch.spec.starts_containers {
        request = format!("{request} {}", serde_json::json!(launch.spec.image));
    }
    let layout = layout().ok_or_else(|| NO_SETTINGS.to_owned().into());
    let notice = layout.and_then(|layout| inputs::ask_agent(&layout, &request));
    if let Some(notice) = notice.as_ref().ok().filter(|notice| !notice.is_empty()) {
        let _ = nix::unistd::write(plan.stderr, format!("headroom: {notice}\n").as_bytes());
    }
    exit(plan, notice.map(drop))
}

/// Tells a task what its image lacks. `spec` has the image's settings.
pub(super) fn warn_about_image(spec: &ContainerSpec, errors: BorrowedFd<'_>) {
    let warn =
        |text: &str| _ = nix::unistd::write(errors, format!("headroom: {text}\n").as_bytes());
    if !spec.gpus.is_empty() && !spec.has_gpu_driver() {
        warn(
            "the image gets no GPU driver, because the node has no CDI file; its operator can run \
             `nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml`",
        );
    }
}

/// Fetches all that `launch` names, and exits.
pub(super) fn become_fetcher(plan: &Plan<'_>, launch: &SupervisorSpec) -> ! {
    let cache = launch.fetch.as_ref().and_then(|fetch| fetch.cache.as_deref());
    // The task's user cannot open them.
    let open = |(at, uri)| Some((at, inputs::open(&layout()?, uri)?));
    let inputs = launch.spec.uris.iter().enumerate().filter_map(open).collect();
    let fetched = prepare(plan, Role::Helper { cache })
        .map_err(|error| error.to_string().into())
        .and_then(|()| {
            let fetch = launch.fetch.as_ref().ok_or_else(|| NO_SETTINGS.to_owned())?;
            // Standard error is the sandbox's file by now.
            let reported = |line: &str| log_line!("{line}");
            headroom_agent_fetcher::run(fetch, &launch.spec.uris, inputs, &launch.sandbox, reported)
                .map_err(|error| StartFailure {
                    cause: full_disk::cause(&error),
                    message: error.to_string(),
                })
        });
    exit(plan, fetched)
}

/// Ends this process, a fork of the supervisor. An error is written where a task would tell that it can't be executed.
fn exit(plan: &Plan<'_>, result: Result<(), StartFailure>) -> ! {
    let code = result.is_err().into();
    if let (Err(reason), Ok(failure)) = (result, plan.failure.try_clone()) {
        let _ = File::from(failure).write_all(reason.encode().as_bytes());
    }
    // SAFETY: _exit ends this process without running what belongs to the supervisor.
    unsafe { libc::_exit(code) }
}

/// The input files of a task whose unchanged copies go when it has exited.
pub struct TemporaryInputs {
    uris: Vec<Uri>,
    sandbox: PathBuf,
    /// It comes back as the task has left it.
    checkpoint_directory: Option<String>,
    saved_paths: Vec<PathBuf>,
}

impl TemporaryInputs {
    pub fn of(launch: &SupervisorSpec) -> Self {
        let uris = launch.spec.uris.iter().filter(|uri| uri.temporary).cloned().collect();
        Self {
            uris,
            sandbox: launch.sandbox.clone(),
            checkpoint_directory: launch.spec.checkpoint_directory().map(str::to_owned),
            saved_paths: launch.spec.saved_paths(),
        }
    }

    /// What stays besides the paths that the inputs themselves name. `dir`: that of the container.
    pub(super) fn kept_paths(&self, dir: &Path) -> Vec<String> {
        let linked = match Layout::of_container(dir) {
            Some(layout) if !self.uris.is_empty() => {
                layout.linked_paths(&self.sandbox, &self.saved_paths)
            }
            _ => Vec::new(),
        };
        let linked = linked.iter().map(|path| path.to_string_lossy().into_owned());
        linked.chain(self.checkpoint_directory.clone()).collect()
    }

    /// A glob of outputs matches no unchanged input. Such a link would also keep its target.
    fn remove_matched_links(&self, layout: &Layout) {
        let selections =
            self.saved_paths.iter().map(|it| Selection::of_pattern(&it.to_string_lossy()));
        let globs = Vec::from_iter(selections.filter_map(|it| it.pattern()));
        if globs.is_empty() {
            return;
        }
        let is_matched = |path: &Path| globs.iter().any(|(_, set)| set.is_match(path));
        for uri in &self.uris {
            if let (Some(input), Ok(sandbox)) =
                (inputs::open(layout, uri), layout.open_sandbox(&self.sandbox))
                && let Err(error) =
                    headroom_agent_fetcher::remove_links(uri, &input, &sandbox, is_matched)
            {
                log_line!("the links of {uri} stay in the sandbox: {error}");
            }
        }
    }

    /// `dir`: that of the container. What cannot be removed goes with the sandbox.
    pub fn remove(mut self, dir: &Path) {
        let Some(layout) = Layout::of_container(dir) else { return };
        self.remove_matched_links(&layout);
        let kept = self.kept_paths(dir);
        for uri in &mut self.uris {
            uri.keep.extend_from_slice(&kept);
            if let (Some(input), Ok(sandbox)) =
                (inputs::open(&layout, uri), layout.open_sandbox(&self.sandbox))
                && let Err(error) = headroom_agent_fetcher::remove_copies(uri, &input, &sandbox)
            {
                log_line!("the copy of {uri} stays in the sandbox: {error}");
            }
        }
    }
}
