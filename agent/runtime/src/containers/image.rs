//! The image that is a task's root directory, and what the task takes from its settings.

use super::{
    ImageMount,
    spec::{Command, ContainerSpec},
};
use headroom_agent_fetcher::image::ImageConfig;
use headroom_proto::images::IMAGE_VARIABLES;
use std::path::{Path, PathBuf};

/// Where an image gets the libraries of the node's GPU driver. CUDA's images look there by themselves.
pub const DRIVER_LIBRARIES: &str = "/usr/local/nvidia/lib64";

impl ContainerSpec {
    /// Sets a variable, unless the task or its image has it.
    pub fn set_default(&mut self, name: &str, value: impl Into<String>) {
        if self.env.contains_key(name) {
            return;
        }
        self.env.insert(name.to_owned(), value.into());
        if let Some(image) = &mut self.image {
            image.default_variables.insert(name.to_owned());
        }
    }

    pub(crate) fn has_gpu_driver(&self) -> bool {
        self.node_files.iter().any(|file| file.target.starts_with(DRIVER_LIBRARIES))
    }

    /// The image's working directory, if the task starts there and has outputs or a checkpoint. What it writes there goes
    /// into its sandbox.
    pub(crate) fn overlaid_working_dir(&self) -> Option<&Path> {
        let dir = self.image.as_ref()?.working_dir.as_deref()?;
        if self.saved_paths().is_empty() { None } else { Some(dir) }
    }

    /// Its outputs and checkpoint directory, where a mount hides them or a part of them. Each with that mount.
    pub(crate) fn saved_paths_in_mounts(&self) -> Vec<(PathBuf, &ImageMount)> {
        let (Some(image), Some(dir)) = (&self.image, self.overlaid_working_dir()) else {
            return Vec::new();
        };
        let with_mount = |path: PathBuf| {
            let seen = dir.join(&path);
            let overlaps =
                |it: &&ImageMount| seen.starts_with(&it.target) || it.target.starts_with(&seen);
            Some((path, image.mounts.iter().find(overlaps)?))
        };
        self.saved_paths().into_iter().filter_map(with_mount).collect()
    }

    /// `None`: the task starts in its sandbox.
    fn working_dir_in(&self, config: &ImageConfig) -> Option<PathBuf> {
        let image = self.image.as_ref()?;
        let dir = Path::new("/").join(&config.working_dir);
        let has_command = !image.is_unified && self.command != Command::Argv(Vec::new());
        // A restored checkpoint is no input: all attempts start in the same place.
        let checkpoint = self.checkpoint_directory();
        let has_inputs = self
            .uris
            .iter()
            .any(|uri| checkpoint.is_none() || uri.replaces.as_deref() != checkpoint);
        // Base images name `/` without having a program there, and an output such as `lib` would be the system's.
        let is_base =
            dir.parent().is_none() && (config.entrypoint.is_empty() || image.replaces_entrypoint);
        let needs_sandbox = has_inputs || (is_base && !self.saved_paths().is_empty());
        if config.working_dir.is_empty() || (has_command && needs_sandbox) {
            None
        } else {
            Some(dir)
        }
    }

    /// Completes variables, command and working directory.
    pub(crate) fn apply_image(&mut self, config: &ImageConfig) {
        let working_dir = self.working_dir_in(config);
        let has_gpu_driver = self.has_gpu_driver();
        let Some(image) = &mut self.image else { return };
        // An empty home is of less use than the sandbox, where results are collected.
        let variables =
            config.env.iter().filter_map(|pair| pair.split_once('=')).filter(|it| it.0 != "HOME");
        let names: Vec<_> = variables.clone().map(|(name, _)| name).collect();
        self.env.insert(IMAGE_VARIABLES.to_owned(), names.join(","));
        self.env.insert("HEADROOM_IMAGE_WORKDIR".to_owned(), config.working_dir.clone());
        for (name, value) in variables.rev().chain(config.home.as_deref().map(|it| ("HOME", it))) {
            if image.default_variables.remove(name) || !self.env.contains_key(name) {
                self.env.insert(name.to_owned(), value.to_owned());
            }
        }
        if has_gpu_driver {
            let path = self.env.entry("LD_LIBRARY_PATH".to_owned()).or_default();
            let own = path.split(':').filter(|dir| !dir.is_empty() && *dir != DRIVER_LIBRARIES);
            *path = own.chain([DRIVER_LIBRARIES]).collect::<Vec<_>>().join(":");
        }

        image.working_dir = working_dir;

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
