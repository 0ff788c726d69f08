//! The image that is a task's root directory, and what the task takes from its settings.

use super::spec::{Command, ContainerSpec};
use crate::sandbox::fetcher::image::ImageConfig;
use headroom_proto::images::IMAGE_VARIABLES;
use std::path::Path;

impl ContainerSpec {
    /// Completes variables, command and working directory.
    pub(crate) fn apply_image(&mut self, config: &ImageConfig) {
        let Some(image) = &mut self.image else { return };
        // HOME stays the sandbox, where results are collected.
        let variables =
            config.env.iter().filter_map(|pair| pair.split_once('=')).filter(|it| it.0 != "HOME");
        let names: Vec<_> = variables.clone().map(|(name, _)| name).collect();
        self.env.insert(IMAGE_VARIABLES.to_owned(), names.join(","));
        for (name, value) in variables.rev() {
            self.env.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }

        let has_command = self.command != Command::Argv(Vec::new());
        let has_files = !self.uris.is_empty()
            || self
                .job
                .as_ref()
                .is_some_and(|job| !job.outputs.is_empty() || !job.checkpoint_directory.is_empty());
        if !config.working_dir.is_empty() && (image.is_unified || !has_command || !has_files) {
            image.working_dir = Some(Path::new("/").join(&config.working_dir));
        }

        let Command::Argv(argv) = &mut self.command else { return };
        if argv.is_empty() {
            argv.clone_from(&config.cmd);
        } else if image.is_unified && !image.replaces_entrypoint && config.entrypoint.is_empty() {
            // In Mesos, arguments alone follow the image's program, also one that only CMD names.
            argv.splice(..0, config.cmd.first().cloned());
        }
        if !image.replaces_entrypoint {
            argv.splice(..0, config.entrypoint.iter().cloned());
        }
    }
}
