//! A step with an image or mounts of its own. The job's supervisor starts each of its tasks in a container.

use super::{
    environment::is_of_node,
    job_dir::{Allocation, JobDir},
};
use crate::{error::Error, image, request::Request, syntax::options::Options};
use headroom_proto::{
    images::{is_path, sha256_in},
    v1::ImageMount,
};
use headroom_server::{registry_login, store::sha256, subcontainer};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, env, ffi::OsString, fs, path::Path};

/// Tells `exec-task` the [`Container`] that it starts its program in.
pub(super) const VARIABLE: &str = "HEADROOM_SLURM_STEP_CONTAINER";
/// Options that the job's own container does not satisfy.
const NEED_ANOTHER: [&str; 5] = [
    "container-mounts",
    "container-workdir",
    "container-env",
    "container-entrypoint",
    "no-container-mount-home",
];

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Container {
    /// Empty: the job's.
    reference: String,
    /// Source, target, and whether it is read-only.
    mounts: Vec<(String, String, bool)>,
    mounts_home: bool,
    /// It is shown at its path, and the tasks start there unless the image says where.
    directory: String,
    working_dir: Option<String>,
    uses_entrypoint: bool,
    /// The image's values of these do not count.
    kept_variables: Vec<String>,
}

impl Container {
    /// `None`: the step's tasks run where the job does.
    pub(super) fn of_step(
        dir: &JobDir,
        job: &Allocation,
        options: &Options,
        request: &mut Request,
    ) -> Result<Option<Self>, Error> {
        // A job that is this step has these options itself.
        if job.spec.stdout.is_empty() && request.image == job.spec.image {
            return Ok(None);
        }
        let mut image = request.image.clone();
        if let Some(name) = options.get("container-name") {
            image = named_image(dir, job, name, request)?;
            if image.is_empty() && job.spec.image.is_empty() {
                return Err(Error::Usage(format!(
                    "no earlier step has --container-name={name}; add --container-image"
                )));
            }
        }
        let is_jobs = image.is_empty() || image == job.spec.image;
        if is_jobs
            && (job.spec.image.is_empty() || !NEED_ANOTHER.iter().any(|name| options.has(name)))
        {
            return Ok(None);
        }
        if !is_jobs && is_path(&image) {
            return Err(Error::Usage(format!(
                "{image} is an archive, and a step takes its image from a registry; push it there, or give it to sbatch"
            )));
        }
        let directory = match env::current_dir() {
            // The node may not have a directory of the job's image.
            Ok(here) if job.spec.image.is_empty() => {
                let named = here.join(options.get("chdir").unwrap_or("."));
                named.canonicalize().unwrap_or(here).display().to_string()
            }
            _ => job.spec.directory.clone(),
        };
        let mounts =
            image::mounts(options)?.into_iter().map(|it| (it.source, it.target, it.read_only));
        Ok(Some(Self {
            reference: if is_jobs { String::new() } else { image },
            mounts: mounts.collect(),
            directory,
            mounts_home: !options.has("no-container-mount-home"),
            working_dir: options.get("container-workdir").map(str::to_owned),
            uses_entrypoint: options.has("container-entrypoint"),
            kept_variables: options.list("container-env").into_iter().map(str::to_owned).collect(),
        }))
    }

    /// For a task with this process's environment.
    pub(super) fn request(self, argv: &[OsString]) -> subcontainer::Request {
        let text = |word: OsString| word.into_string().ok();
        let mut environment: BTreeMap<_, _> =
            env::vars_os().filter_map(|(name, value)| text(name).zip(text(value))).collect();
        environment.remove(VARIABLE);
        let home = env::var("HOME").ok().filter(|home| Path::new(home).is_absolute());
        let directory =
            Some(self.directory).filter(|it| self.mounts_home || Some(it) != home.as_ref());
        // Every container has the sandbox, which is the home of a job without one.
        let sandbox = JobDir::of_this_job().and_then(|dir| Some(dir.0.parent()?.to_owned()));
        let implied = [if self.mounts_home { home } else { None }, directory.clone()];
        let mut mounts = Vec::new();
        for path in implied.into_iter().flatten().filter(|path| path != "/") {
            let is_shown = mounts
                .iter()
                .any(|it: &ImageMount| Path::new(&path).starts_with(&it.target))
                || sandbox.as_ref().is_some_and(|sandbox| Path::new(&path).starts_with(sandbox));
            let is_replaced =
                self.mounts.iter().any(|(_, target, _)| Path::new(target) == Path::new(&path));
            if !is_shown && !is_replaced {
                mounts.push(ImageMount { source: path.clone(), target: path, read_only: false });
            }
        }
        mounts.extend(self.mounts.into_iter().map(|(source, target, read_only)| ImageMount {
            source,
            target,
            read_only,
        }));
        let is_mounted =
            |path: &String| mounts.iter().any(|it| Path::new(path).starts_with(&it.target));
        if !environment.get("TMPDIR").is_some_and(is_mounted) {
            environment.insert("TMPDIR".to_owned(), "/tmp".to_owned());
        }
        // As with Pyxis, the image's PATH and its other variables win over the job's.
        let yields = |name: &&String| {
            let is_ours =
                is_of_node(name.as_ref()) || name.starts_with("SLURM") || name.starts_with("PMI_");
            !(is_ours || self.kept_variables.contains(name) || *name == "HOME" && self.mounts_home)
        };
        subcontainer::Request {
            login: registry_login::for_image(&self.reference).unwrap_or_default(),
            reference: self.reference,
            default_variables: environment.keys().filter(yields).cloned().collect(),
            mounts,
            working_dir: self.working_dir,
            default_dir: directory,
            uses_entrypoint: self.uses_entrypoint,
            argv: argv.iter().map(|word| word.display().to_string()).collect(),
            environment,
            ..subcontainer::Request::default()
        }
    }
}

/// The image that `--container-name` stands for, with its digest. The first step that names one decides, and so does a
/// later one that names another. Empty: none has.
fn named_image(
    dir: &JobDir,
    job: &Allocation,
    name: &str,
    request: &mut Request,
) -> Result<String, Error> {
    let failed = || Error::io("cannot note the container's name");
    let name_hash = sha256(name.as_bytes()).map_err(failed())?;
    let file_name = format!("container-{name_hash}");
    let _lock = dir.open_locked(&file_name).map_err(failed())?;
    let path = dir.0.join(file_name);
    let earlier = fs::read_to_string(&path).map_err(failed())?;
    if !earlier.is_empty() {
        request.warnings.push(format!(
            "--container-name={name} starts from its image again, without the files and processes of earlier steps"
        ));
    }
    let named = &request.image;
    if named.is_empty() || earlier.split_once('@').is_some_and(|(tag, _)| tag == named) {
        return Ok(earlier);
    }
    let image = if *named == job.spec.image || is_path(named) || sha256_in(named).is_some() {
        named.clone()
    } else {
        subcontainer::pin(named, registry_login::for_image(named).unwrap_or_default())
            .map_err(|error| Error::Failed(format!("cannot start the container: {error}")))?
    };
    fs::write(path, &image).map_err(failed())?;
    Ok(image)
}
