//! Gets a task's files into its sandbox, and takes the unchanged ones out after its exit.

use super::Watch;
use crate::{
    containers::{Layout, Nesting, free_and_floor, state_files::COPIED_FILE, user::TaskUser},
    sandbox::spare::Spare,
    supervisor::fetch::{TemporaryInputs, become_downloader, become_fetcher, needs_download},
};
use headroom_agent_core::{disk_space::Space, exit::Exit, failure::FailureCause};
use headroom_agent_fetcher::Uri;
use headroom_linux::{log_line, removal::remove_tree};
use headroom_server::store::sha256;
use std::path::Path;

/// In the directory of the container's state files.
const SPARE_DIR: &str = "spare";

impl Watch {
    pub(super) fn fetch_all(&mut self) -> Result<(), String> {
        if self.outcome.is_none() && !self.launch.spec.uris.is_empty() {
            self.fetch_missing()?;
        }
        if self.start_failure == Some(FailureCause::NoSpace)
            && self.launch.spec.outer().is_none()
            && let Some(layout) = Layout::of_container(&self.dir)
        {
            // Half of a folder helps nobody, and would keep the disk full.
            let _ = layout.remove_scratch(&self.launch.sandbox, &[], remove_tree);
        }
        Ok(())
    }

    fn fetch_missing(&mut self) -> Result<(), String> {
        let needs_download = needs_download(&self.launch);
        let spare = self.spare.take().or_else(|| self.take_spare());
        if spare.as_ref().is_some_and(Spare::is_complete) {
            self.spare = spare;
            return Ok(());
        }
        if needs_download {
            self.fetch(become_downloader)?;
            if self.outcome.is_some() {
                return Ok(());
            }
        }
        if let Some((fetch, spare)) = self.launch.fetch.as_mut().zip(spare.as_ref()) {
            fetch.present = spare.present();
        }
        let before = spare.as_ref().and_then(Spare::listing);
        self.fetch(become_fetcher)?;
        let is_result = |entry: &str| self.launch.spec.uris.iter().any(|uri| uri.keeps_in(entry));
        let fetched = spare.zip(before).filter(|_| self.outcome.is_none());
        let spare = fetched.and_then(|(spare, before)| spare.with_fetched(&before, is_result));
        self.spare = spare.filter(|_| !self.dir.join(COPIED_FILE).exists());
        Ok(())
    }

    /// `None`: this task neither gets files from another one, nor hands them on.
    fn take_spare(&self) -> Option<Spare> {
        let (spec, layout) = (&self.launch.spec, Layout::of_container(&self.dir)?);
        let has_own_sandbox = spec.docker.is_none()
            && spec.nesting == Nesting::default()
            && spec.volumes.is_empty()
            && spec.mounts.is_empty()
            && spec.checkpoint_directory().is_none()
            && spec.overlaid_working_dir().is_none();
        let is_cached = self.launch.fetch.as_ref()?.cache_bytes > 0;
        if !(has_own_sandbox && is_cached && spec.uris.iter().all(Uri::can_be_handed_on)) {
            return None;
        }
        let owner =
            self.user.as_ref().map(TaskUser::ids).map(|(uid, gid)| (uid.as_raw(), gid.as_raw()));
        let key = serde_json::to_vec(&(&self.launch.boot_id, owner, &spec.uris)).ok()?;
        let sandbox = layout.open_sandbox(&self.launch.sandbox).ok()?;
        Spare::take(
            sandbox,
            layout.spare_inputs(),
            self.dir.join(SPARE_DIR),
            sha256(&key[..]).ok()?,
        )
    }

    /// As [`Self::remove_inputs`], when the next task of its batch has an empty sandbox at `next`.
    pub(super) fn pass_inputs_on(&mut self, exit: &Exit, next: Option<&Path>) {
        self.keep_linked_inputs();
        let spare = self.spare.as_ref().zip(next);
        if spare.and_then(|(spare, next)| spare.exchange(&self.launch.sandbox, next)).is_none() {
            self.remove_inputs(exit);
        }
    }

    pub(super) fn remove_inputs(&mut self, exit: &Exit) {
        self.keep_linked_inputs();
        let spare = self.spare.take().filter(|_| exit.leftovers.is_empty() && self.has_room());
        match spare.map(|spare| spare.give_back(&self.launch.spec.id)) {
            Some(Ok(true)) => return,
            Some(Err(error)) => log_line!("the next task unpacks its input files again: {error}"),
            _ => {}
        }
        TemporaryInputs::of(&self.launch).remove(&self.dir);
    }

    /// Must come before the exit is recorded, after which the temporary directories are deleted.
    pub(super) fn keep_linked_temporary_dirs(&self) {
        // An init stays for the next task of a batch only if they are empty.
        if self.launch.spec.isolation.is_some()
            && self.init.is_none()
            && let Some(layout) = Layout::of_container(&self.dir)
            && let Err(error) = layout.keep_linked_temporary_dirs(
                &self.dir,
                &self.launch.sandbox,
                &self.launch.spec.saved_paths(),
            )
        {
            log_line!("cannot keep the temporary files that results link to: {error}");
        }
    }

    /// An input to which a result links is stored with that, so it cannot move on.
    fn keep_linked_inputs(&mut self) {
        if self.spare.is_some()
            && !TemporaryInputs::of(&self.launch).kept_paths(&self.dir).is_empty()
        {
            self.spare = None;
        }
    }

    /// No task answers for a spare copy, so it must not bring the disk near its floor.
    fn has_room(&self) -> bool {
        let floor_bytes = self.launch.fetch.as_ref().and_then(|fetch| fetch.floor_bytes);
        free_and_floor(&self.dir, floor_bytes)
            .is_some_and(|(free, floor)| floor.plus(floor).minus(free) == Space::default())
    }
}
