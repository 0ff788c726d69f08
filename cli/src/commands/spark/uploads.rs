//! Which of an application's files a driver that is a job has to bring along.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use globset::Glob;

use super::arguments::Submission;
use super::error::SparkError;

/// Begins the name of a file that was uploaded. Only the job knows the path of its sandbox.
pub(super) const UPLOADED: &str = "sandbox:";
const WILDCARDS: [char; 4] = ['*', '?', '[', '{'];

/// Gives the files that are in none of the `shared` directories their names in the sandbox, and returns their paths.
pub(super) fn take(
    submission: &mut Submission,
    shared: &[String],
) -> Result<Vec<PathBuf>, SparkError> {
    let shared: Vec<_> = shared.iter().flat_map(fs::canonicalize).collect();
    let is_shared = |path: &Path| {
        path.canonicalize().is_ok_and(|real| shared.iter().any(|dir| real.starts_with(dir)))
    };
    let mut uploads = BTreeMap::<String, PathBuf>::new();
    let mut clash = None;
    submission.map_files(|file| {
        let paths = local_paths(file);
        if paths.iter().all(|path| is_shared(path)) {
            return file.to_owned();
        }
        let rename = |path: PathBuf| {
            let name = match path.file_name() {
                Some(name) if !is_shared(&path) => name.display().to_string(),
                _ => return path.display().to_string(),
            };
            let first = uploads.entry(name.clone()).or_insert_with(|| path.clone());
            if first.canonicalize().ok() != path.canonicalize().ok() {
                clash = Some(SparkError::SameName(first.clone(), path));
            }
            format!("{UPLOADED}{name}")
        };
        paths.into_iter().map(rename).collect::<Vec<_>>().join(",")
    });
    clash.map_or_else(|| Ok(uploads.into_values().collect()), Err)
}

/// What a name or pattern means on this machine. An absolute path that does not exist here is a file of the image.
fn local_paths(file: &str) -> Vec<PathBuf> {
    let text = file.strip_prefix("file://").unwrap_or(file);
    let path = Path::new(text);
    if path.exists() {
        vec![path.to_owned()]
    } else if text.contains(":/") {
        Vec::new()
    } else if text.contains(WILDCARDS) {
        expand(path)
    } else {
        // The upload reports that it is missing.
        path.is_relative().then(|| path.to_owned()).into_iter().collect()
    }
}

fn expand(pattern: &Path) -> Vec<PathBuf> {
    let mut paths = vec![PathBuf::new()];
    for step in pattern {
        let glob = step.to_str().filter(|it| it.contains(WILDCARDS)).map(Glob::new);
        let Some(Ok(glob)) = glob else {
            paths.iter_mut().for_each(|path| path.push(step));
            continue;
        };
        let matcher = glob.compile_matcher();
        let mut found = Vec::new();
        for dir in paths {
            let entries = fs::read_dir(dir.join(".")).into_iter().flatten().flatten();
            let names = entries.map(|entry| entry.file_name());
            found.extend(names.filter(|name| matcher.is_match(name)).map(|name| dir.join(name)));
        }
        paths = found;
    }
    paths.retain(|path| path.exists());
    paths.sort();
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_expanded_unless_the_nodes_share_their_files() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().to_str().unwrap();
        for file in ["own/a.jar", "own/b.jar", "own/c.txt", "shared/d.jar", "other/a.jar"] {
            let path = temporary.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        let take_from = |jars: &str| {
            let line = ["--jars".to_owned(), jars.replace('~', root)];
            let mut submission = Submission::default().with(&line).unwrap();
            let count = take(&mut submission, &[format!("{root}/shared")])?.len();
            Ok::<_, SparkError>((submission.value("--jars").unwrap().replace(root, "~"), count))
        };
        for (jars, expected, count) in [
            ("~/own/*.jar,~/own/a.jar", "sandbox:a.jar,sandbox:b.jar,sandbox:a.jar", 2),
            ("~/*/[bd].jar", "sandbox:b.jar,~/shared/d.jar", 1),
            (
                "~/shared/*.jar,/of/image/*.jar,s3a://b/*",
                "~/shared/*.jar,/of/image/*.jar,s3a://b/*",
                0,
            ),
        ] {
            assert_eq!(take_from(jars).unwrap(), (expected.to_owned(), count));
        }
        assert!(matches!(take_from("~/*/a.jar"), Err(SparkError::SameName(..))));
    }
}
