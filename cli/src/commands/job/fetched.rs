//! Remembers which attempt each result in a folder is from, so that `job fetch` never mixes two. It deletes nothing:
//! what is in the way moves to a hidden folder. If the record is lost, all results count as earlier ones.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use headroom_archive::move_tree;
use headroom_proto::v1::{JobRecord, TaskAttempt};
use serde::{Deserialize, Serialize};

use super::overwriting;
use super::results::{self, ResultPath};

const RECORD_FILE: &str = ".headroom-fetched.json";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    /// Its number and the time of its submission, because other clusters have the same numbers.
    job: (u64, u64),
    start_id: String,
}

#[derive(Debug)]
pub(super) struct FetchedFolder {
    root: PathBuf,
    job: (u64, u64),
    /// By relative path.
    origins: BTreeMap<PathBuf, Origin>,
    /// The subfolders of this job's tasks.
    task_dirs: BTreeSet<PathBuf>,
    earlier: Option<PathBuf>,
}

/// Whether `job fetch` has filled this folder.
pub(crate) fn is_fetched(folder: &Path) -> bool {
    folder.join(RECORD_FILE).exists()
}

impl FetchedFolder {
    pub(super) fn open(root: &Path, job: &JobRecord) -> Self {
        let record = fs::read(root.join(RECORD_FILE)).unwrap_or_default();
        let mut origins: BTreeMap<PathBuf, _> = serde_json::from_slice(&record).unwrap_or_default();
        origins.retain(|path, _| results::sandbox_path(&path.to_string_lossy()).is_ok());
        Self {
            root: root.to_owned(),
            job: (job.number, job.submitted_ms),
            origins,
            task_dirs: BTreeSet::new(),
            earlier: None,
        }
    }

    /// Clears the place of a task's result, unless that is from this attempt.
    pub(super) fn claim(
        &mut self,
        task_dir: &Path,
        result: &ResultPath,
        attempt: Option<&TaskAttempt>,
    ) -> io::Result<()> {
        let origin = Origin {
            job: self.job,
            start_id: attempt.map(|it| it.start_id.clone()).unwrap_or_default(),
        };
        let path = task_dir.join(&result.text);
        self.task_dirs.extend(path.iter().next().map(PathBuf::from));
        if self.origins.get(&path) != Some(&origin) {
            let found = result.find(&self.root.join(task_dir));
            for found in found {
                self.set_aside_foreign(&task_dir.join(found), &origin)?;
            }
            self.origins.insert(path, origin);
        }
        Ok(())
    }

    /// For a folder that is one job's alone: also clears the results and indices that this job does not have.
    pub(super) fn clear_other_jobs(&mut self) -> io::Result<()> {
        let names = fs::read_dir(&self.root)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| PathBuf::from(entry.file_name()));
        let mut others: Vec<_> = names
            .filter(|name| {
                name.to_string_lossy().parse::<u32>().is_ok() && !self.task_dirs.contains(name)
            })
            .collect();
        for (path, _) in self.origins.extract_if(.., |_, origin| origin.job != self.job) {
            let result = ResultPath::for_task(&path.to_string_lossy(), &[], &[]);
            others.extend(result.iter().flat_map(|result| result.find(&self.root)));
        }
        // A glob of another job may match what this one has fetched.
        others.retain(|path| !self.origins.contains_key(path));
        others.iter().try_for_each(|path| self.set_aside(path))
    }

    /// Spares what a fetch of a wider or narrower path has brought from the same attempt.
    fn set_aside_foreign(&mut self, path: &Path, origin: &Origin) -> io::Result<()> {
        if path.ancestors().any(|wider| self.origins.get(wider) == Some(origin)) {
            return Ok(());
        }
        let mut narrower =
            self.origins.range(path.to_owned()..).take_while(|(it, _)| it.starts_with(path));
        let is_folder = fs::symlink_metadata(self.root.join(path)).is_ok_and(|it| it.is_dir());
        if !(is_folder && narrower.any(|(_, other)| other == origin)) {
            return self.set_aside(path);
        }
        for entry in fs::read_dir(self.root.join(path))? {
            self.set_aside_foreign(&path.join(entry?.file_name()), origin)?;
        }
        Ok(())
    }

    fn set_aside(&mut self, path: &Path) -> io::Result<()> {
        for path in [path, &results::partial(path)] {
            if fs::symlink_metadata(self.root.join(path)).is_err() {
                continue;
            }
            let earlier = match self.earlier.take() {
                Some(earlier) => earlier,
                None => overwriting::earlier_folder(&self.root)?,
            };
            let mut to = self.earlier.insert(earlier).join(path);
            // A result inside of this one has moved there already.
            while to.exists() {
                to.add_extension("rest");
            }
            to.parent().map_or(Ok(()), fs::create_dir_all)?;
            move_tree(&self.root.join(path), &to)?;
        }
        Ok(())
    }

    /// Returns the folder to which earlier results have moved.
    pub(super) fn save(self) -> io::Result<Option<PathBuf>> {
        fs::create_dir_all(&self.root)?;
        fs::write(self.root.join(RECORD_FILE), serde_json::to_vec(&self.origins)?)?;
        Ok(self.earlier)
    }
}
