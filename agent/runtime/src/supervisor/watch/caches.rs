//! Keeps a task's image and packages in the node's caches while it runs.

use super::Watch;
use crate::{
    caches::{HeldImage, hold_packages},
    containers::{Command, Layout, state_files::IMAGE_FILE},
    supervisor::fetch::{await_image, warn_about_image},
};
use headroom_agent_core::failure::FailureCause;
use headroom_agent_state::checkpoint;
use headroom_linux::log_line;

const MAX_PULLS: usize = 2;

impl Watch {
    /// The tasks of a batch have the same of both. If the pull fails, the outcome has that failure.
    pub(super) fn hold_caches(&mut self) -> Result<(), String> {
        if let Some(entry) =
            self.launch.spec.package_cache.as_ref().filter(|_| self.packages.is_none())
        {
            // Most tasks do not need it.
            let held = hold_packages(entry, self.user.as_ref());
            self.packages =
                held.inspect_err(|error| log_line!("it has no cache of packages: {error}")).ok();
        }
        if self.image.is_none() {
            self.image = self.hold_image()?;
            let saved = self.image.iter().try_for_each(|it| {
                checkpoint::save_volatile(&self.dir.join(IMAGE_FILE), &it.config)
            });
            saved.map_err(|error| self.failed("its image's settings cannot be written", &error))?;
        }
        let Some(image) = &self.image else { return Ok(()) };
        self.launch.spec.apply_image(&image.config);
        if let Some(pipes) = &self.pipes {
            warn_about_image(
                &self.launch.spec,
                pipes.writers()[usize::from(!self.launch.spec.one_output)],
            );
        }
        if let Some((path, mount)) = self.launch.spec.saved_paths_in_mounts().first() {
            return Err(format!(
                "what it writes below {} would stay in the node's {}, and not be saved as {}; mount that elsewhere",
                mount.target.display(),
                mount.source.display(),
                path.display()
            ));
        }
        if self.launch.spec.command == Command::Argv(Vec::new()) {
            return Err("its image has no default command; name one".to_owned());
        }
        Ok(())
    }

    fn hold_image(&mut self) -> Result<Option<HeldImage>, String> {
        let Some(image) = self.launch.spec.image.clone() else { return Ok(None) };
        let layout = Layout::of_container(&self.dir).ok_or("its state directory is missing")?;
        let dir = layout.images_of(&self.launch.spec, self.user.as_ref());
        let find = || HeldImage::find(&dir, &image.reference);
        let mut held = find().filter(|_| !image.force_pull);
        for _ in 0..MAX_PULLS {
            if held.is_none() && self.outcome.is_none() {
                // The child only waits, and the namespaces cannot be made before the image is there.
                let isolation = self.launch.spec.isolation.take();
                let waited = self.fetch(await_image);
                self.launch.spec.isolation = isolation;
                held = waited.map(|()| find())?;
            }
        }
        if held.is_none() && self.outcome.is_none() {
            self.start_failure = Some(FailureCause::NoSpace);
            return Err("the node's disk is too full to keep its image".to_owned());
        }
        Ok(held)
    }
}
