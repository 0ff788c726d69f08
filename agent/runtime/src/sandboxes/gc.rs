//! Removes old sandboxes of ended tasks. The fuller the disk, the sooner all but their results are removed.

use crate::containers::{LATEST, Layout, batch::container_of};
use headroom_agent_core::retention::{Deletion, Retention};
use headroom_linux::removal::remove_tree_gently;
use headroom_types::names::name_error;
use nix::sys::statvfs::statvfs;
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// Minimum age, however full the disk is, because clients may still be reading the output.
pub const MIN_AGE: Duration = Duration::from_secs(60);

/// The result of one collection.
#[derive(Debug, Default)]
pub struct Collected {
    /// Number of sandboxes, including the removed ones.
    pub visited: usize,
    /// Number of removed sandboxes.
    pub removed: usize,
    /// Errors, each with the path that could not be removed.
    pub faults: Vec<String>,
}

/// The maximum age of a sandbox. It is `delay` on an empty disk, shrinks as space or inodes run out, and is
/// zero if less than the headroom is free (Mesos: src/slave/slave.cpp, `Slave::age`). The result is
/// at least [`MIN_AGE`].
#[must_use]
pub fn max_age(state: &Path, delay: Duration, headroom_percent: u64) -> Duration {
    let used = statvfs(state).map_or(0.0, |disk| {
        // File systems without a fixed inode table (btrfs) report none at all.
        let inodes = used_share(disk.files(), disk.files_free());
        used_share(disk.blocks(), disk.blocks_free()).max(inodes)
    });
    of_usage(used, delay, headroom_percent)
}

fn used_share(all: u64, free: u64) -> f64 {
    if all > 0 { 1.0 - free as f64 / all as f64 } else { 0.0 }
}

fn of_usage(used: f64, delay: Duration, headroom_percent: u64) -> Duration {
    let share = (1.0 - headroom_percent as f64 / 100.0 - used).clamp(0.0, 1.0);
    delay.mul_f64(share).max(MIN_AGE)
}

/// Removes what has expired in the sandboxes of finished containers, and directories that are empty
/// afterwards. The time of the end is the sandbox's modification time (`Container::forget`).
#[must_use]
pub fn collect(layout: &Layout, retention: Retention, now: SystemTime) -> Collected {
    let mut collected = Collected::default();
    let age = |path: &Path| {
        let changed = fs::metadata(path).and_then(|data| data.modified());
        changed.map_or(Duration::ZERO, |at| now.duration_since(at).unwrap_or_default())
    };
    for agent in dirs(&layout.slaves()) {
        for framework in dirs(&agent.join("frameworks")) {
            for executor in dirs(&framework.join("executors")) {
                let runs = executor.join("runs");
                let mut attempts =
                    Vec::from_iter(dirs(&runs).into_iter().map(|run| (age(&run), run)));
                attempts.sort();
                collected.visited += attempts.len();
                for (later_attempts, (age, run)) in attempts.into_iter().enumerate() {
                    let id = run.file_name().unwrap_or_default().to_string_lossy();
                    if layout.container(container_of(&id)).exists() {
                        continue;
                    }
                    let results = std::cell::LazyCell::new(|| layout.kept_paths(&id));
                    let is_old = age > retention.results;
                    let retention =
                        match is_old.then(|| layout.unsent_results_wanted_at(&id)).flatten() {
                            Some(at) => retention
                                .of_unsent_results(age, now.duration_since(at).unwrap_or_default()),
                            None => retention,
                        };
                    let deletion = retention.deletion(
                        age,
                        later_attempts,
                        || results.as_ref().map(Vec::len),
                        || layout.has_stored_results(&id),
                    );
                    let done = match deletion {
                        Deletion::ScratchAndResults => {
                            let checkpoint = layout.unsaved_checkpoint(&id);
                            layout.remove_scratch(&run, checkpoint.as_slice(), remove_tree_gently)
                        }
                        Deletion::Nothing => Ok(()),
                        Deletion::Scratch => layout.remove_scratch(
                            &run,
                            results.as_deref().unwrap_or_default(),
                            remove_tree_gently,
                        ),
                        Deletion::Everything => {
                            remove_sandbox(layout, &run, &id).map(|()| collected.removed += 1)
                        }
                    };
                    collected
                        .faults
                        .extend(done.err().map(|error| format!("{}: {error}", run.display())));
                }
                // A young directory can belong to a launch in progress.
                if age(&runs) > MIN_AGE && !runs.join(LATEST).exists() {
                    let _ = fs::remove_file(runs.join(LATEST));
                    let _ = fs::remove_dir(&runs);
                    let _ = fs::remove_dir(&executor);
                }
            }
            let _ = fs::remove_dir(framework.join("executors"));
            let _ = fs::remove_dir(&framework);
        }
    }
    collected
}

/// Removes all sandboxes of a framework, whatever their age. Returns false if one still has its container.
pub(super) fn remove_framework(layout: &Layout, framework: &str) -> bool {
    let agents = dirs(&layout.slaves()).into_iter().filter(|_| name_error(framework).is_none());
    let executors =
        agents.flat_map(|agent| dirs(&agent.join("frameworks").join(framework).join("executors")));
    let mut is_done = true;
    for sandbox in executors.flat_map(|executor| dirs(&executor.join("runs"))) {
        let id = sandbox.file_name().unwrap_or_default().to_string_lossy();
        if layout.container(container_of(&id)).exists() {
            is_done = false;
        } else if let Err(error) = remove_sandbox(layout, &sandbox, &id) {
            tracing::warn!("cannot remove {}: {error}", sandbox.display());
        }
    }
    is_done
}

fn remove_sandbox(layout: &Layout, sandbox: &Path, id: &str) -> io::Result<()> {
    for inner in Layout::inner_containers(sandbox) {
        layout.remove_outputs(&inner.file_name().unwrap_or_default().to_string_lossy());
    }
    // Does not follow links that the task has created.
    let removed = remove_tree_gently(sandbox);
    layout.remove_outputs(id);
    removed
}

/// Lists one directory at a time, because there can be millions of paths.
pub fn all_sandboxes(layout: &Layout) -> impl Iterator<Item = PathBuf> {
    let below = |name| move |dir: PathBuf| dirs(&dir.join(name));
    let agents = dirs(&layout.slaves()).into_iter();
    agents.flat_map(below("frameworks")).flat_map(below("executors")).flat_map(below("runs"))
}

/// Moves the ends of all tasks by `leap_ms`, as the wall clock has done, but not beyond `now`.
pub(super) fn shift(layout: &Layout, leap_ms: i64, now: SystemTime) {
    for run in all_sandboxes(layout) {
        let by = Duration::from_millis(leap_ms.unsigned_abs());
        let ended = fs::metadata(&run).and_then(|data| data.modified()).ok();
        let moved =
            ended.and_then(|at| if leap_ms > 0 { at.checked_add(by) } else { at.checked_sub(by) });
        // Without its end, a sandbox counts as new.
        let _ =
            fs::File::open(&run).and_then(|dir| dir.set_modified(moved.unwrap_or(now).min(now)));
    }
}

/// Directories, without links to directories.
pub fn dirs(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let is_dir = |entry: &fs::DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
    entries.filter(is_dir).map(|entry| entry.path()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    const WEEK: Duration = Duration::from_secs(7 * 86_400);

    fn collect(layout: &Layout, scratch: Duration, now: SystemTime) -> Collected {
        super::collect(
            layout,
            Retention { scratch, results: WEEK, is_below_floor: false, lends_only: false },
            now,
        )
    }

    #[test]
    fn results_stay_for_their_time_also_behind_a_link_or_a_damaged_list() {
        for (list, left) in
            [(r#"["a/result"]"#, [true, false]), (r#"["link"]"#, [true; 2]), ("", [true; 2])]
        {
            let state = tempfile::tempdir().unwrap();
            let layout = Layout::new(state.path());
            let run = layout.runs("A1", "F1", "t").join("c1");
            let files = ["a/result", "a/scratch"].map(|name| run.join(name));
            fs::create_dir_all(run.join("a")).and(fs::create_dir_all(layout.outputs())).unwrap();
            files
                .iter()
                .chain([&layout.result_list("c1")])
                .for_each(|file| fs::write(file, list).unwrap());
            symlink("a/result", run.join("link")).unwrap();
            let now = SystemTime::now();
            fs::File::open(&run).unwrap().set_modified(now - WEEK).unwrap();
            assert_eq!(collect(&layout, MIN_AGE, now).faults, [""; 0]);
            assert_eq!(files.map(|file| file.exists()), left, "{list}");
            assert_eq!(collect(&layout, MIN_AGE, now + MIN_AGE).removed, 0, "they are unsent");
            layout.mark_stored("c1", 1);
            assert_eq!(collect(&layout, MIN_AGE, now + MIN_AGE).removed, 1);
            assert!(!layout.result_list("c1").exists());
        }
    }

    #[test]
    fn a_full_disk_spares_deep_matches_link_targets_and_an_unsaved_checkpoint() {
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::new(state.path());
        let run = layout.runs("A1", "F1", "t").join("c1");
        let names =
            ["plots/a.png", "plots/b/c/d.png", "out/r", "work/model", "state/n", "work/junk"];
        let files = names.map(|name| run.join(name));
        for file in files.iter().chain([&layout.outputs().join("c1.checkpoint")]) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "state").unwrap();
        }
        fs::write(layout.result_list("c1"), r#"["plots/**/*.png", "out"]"#).unwrap();
        symlink(run.join("work/model"), run.join("out/best")).unwrap();
        let left = || {
            assert_eq!(collect(&layout, MIN_AGE, SystemTime::now() + 2 * MIN_AGE).faults, [""; 0]);
            files.each_ref().map(|file| file.exists())
        };
        layout.release_checkpoint(&run, "c1", false).unwrap();
        layout.mark_stored("c1", 1);
        assert!(!layout.has_stored_results("c1"));
        assert_eq!(left(), [true, true, true, true, true, false]);
        layout.release_checkpoint(&run, "c1", true).unwrap();
        assert_eq!(left(), [true, true, true, true, false, false]);

        fs::write(layout.outputs().join("c1.checkpoint"), "state").unwrap();
        layout.mark_evicted("c1");
        layout.release_checkpoint(&run, "c1", true).unwrap();
        assert_eq!(left(), [true, true, true, true, false, false]);
        let below_floor =
            Retention { scratch: MIN_AGE, results: WEEK, is_below_floor: true, lends_only: false };
        assert_eq!(super::collect(&layout, below_floor, SystemTime::now()).faults, [""; 0]);
        assert_eq!(left(), [false; 6]);
    }

    #[test]
    fn the_fuller_the_disk_the_sooner() {
        assert_eq!(of_usage(0.0, WEEK, 10), WEEK.mul_f64(0.9));
        assert_eq!(of_usage(0.4, WEEK, 10).as_secs(), WEEK.as_secs() / 2);
        assert_eq!(of_usage(0.95, WEEK, 10), MIN_AGE);
        assert_eq!(of_usage(0.2, Duration::ZERO, 10), MIN_AGE);
        assert!(max_age(Path::new("/"), WEEK, 0) <= WEEK);
        // The fuller of space and inodes counts.
        assert_eq!((used_share(100, 25), used_share(0, 0)), (0.75, 0.0));
    }

    #[test]
    fn a_leap_of_the_clock_changes_no_age() {
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::new(state.path());
        let run = layout.runs("A1", "F1", "t").join("c1");
        fs::create_dir_all(&run).unwrap();
        let (now, leap) = (SystemTime::now(), WEEK * 9);
        fs::File::open(&run).unwrap().set_modified(now - WEEK / 2).unwrap();
        let leap_ms = i64::try_from(leap.as_millis()).unwrap();
        shift(&layout, leap_ms, now + leap);
        assert_eq!(collect(&layout, WEEK, now + leap).removed, 0);
        shift(&layout, -leap_ms, now);
        assert_eq!(collect(&layout, WEEK, now).removed, 0);
        assert_eq!(collect(&layout, WEEK, now + WEEK).removed, 1);
    }

    #[test]
    fn what_is_over_for_long_goes_and_nothing_else() {
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::new(state.path());
        let outside = state.path().join("outside");
        fs::create_dir(&outside).unwrap();
        fs::write(outside.join("kept"), "").unwrap();
        let now = SystemTime::now();
        let make = |task: &str, id: &str, age: Duration| {
            let runs = layout.runs("A1", "F1", task);
            fs::create_dir_all(runs.join(id)).unwrap();
            fs::write(runs.join(id).join("stdout"), "").unwrap();
            symlink(&outside, runs.join(id).join("way")).unwrap();
            let _ = fs::remove_file(runs.join(LATEST));
            symlink(id, runs.join(LATEST)).unwrap();
            for dir in [runs.join(id), runs.clone()] {
                fs::File::open(dir).unwrap().set_modified(now - age).unwrap();
            }
            runs
        };
        let old = make("old", "c1", WEEK * 2);
        let young = make("young", "c2", Duration::from_secs(5));
        let live = make("live", "c3", WEEK * 2);
        fs::create_dir_all(layout.container("c3")).unwrap();
        let collected = collect(&layout, WEEK, now);
        assert_eq!((collected.removed, collected.faults.len()), (1, 0));
        assert!(young.join("c2/stdout").exists() && live.join("c3/stdout").exists());
        assert!(outside.join("kept").exists(), "a link was followed");
        assert!(!old.join("c1").exists());
        // The directories above go when they are old enough not to be a launch's.
        let later = now + MIN_AGE * 2;
        assert_eq!(collect(&layout, WEEK, later).removed, 0);
        assert!(!old.exists() && live.exists());
        fs::remove_dir(layout.container("c3")).unwrap();
        assert_eq!(collect(&layout, MIN_AGE, later).removed, 2);
        let later = later + MIN_AGE * 2;
        let _ = collect(&layout, MIN_AGE, later);
        assert!(!layout.slaves().join("A1/frameworks/F1").exists());
    }
}
