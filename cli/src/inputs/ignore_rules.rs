//! What `--dir` leaves out of a folder: what Git ignores there (gitignore(5)), and the usual files with secrets. The
//! Python client has the same rules, and `tests/python/files.py` has the cases for both.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::{env, fs, io};

use ignore::gitignore::{Gitignore, GitignoreBuilder};

/// They come last, so a `!` in any of Git's files sends them.
const USUAL_SECRETS: &str = ".env\n.env.*\n.ssh\n.aws\n.netrc\n.git-credentials\n**/.config/headroom\n**/headroom/member.key\n**/headroom/python.json";

/// The rules in one directory. The last list that has a match decides.
#[derive(Clone, Debug)]
pub(super) struct IgnoreRules {
    lists: Vec<Rc<Gitignore>>,
    /// Git's `core.ignoreCase`.
    ignores_case: bool,
}

impl IgnoreRules {
    /// Those that come from outside of a folder. A folder that its repository ignores is treated as in none, because
    /// its user has named it.
    pub(super) fn above(folder: &Path) -> io::Result<Self> {
        let outside =
            Self { lists: vec![parse(folder, USUAL_SECRETS, false)], ignores_case: false };
        let Some(top) = folder.ancestors().find(|dir| is_repository(dir)) else {
            return Ok(outside);
        };
        let ignores_case = git(top, &["config", "--bool", "core.ignoreCase"]).starts_with(b"true");
        let mut rules = Self { ignores_case, ..outside.clone() };
        // In a linked working tree or a submodule, it is not in `.git`.
        let exclude = git_path(top, &["rev-parse", "--git-path", "info/exclude"]);
        let exclude = exclude.unwrap_or_else(|| top.join(".git/info/exclude"));
        for file in global_file(top).into_iter().chain([exclude]) {
            rules.lists.extend(read(top, &file, ignores_case)?);
        }
        let mut dir = top.to_owned();
        for name in folder.strip_prefix(top).unwrap_or(Path::new("")) {
            rules = rules.enter(&dir)?;
            dir.push(name);
            if rules.match_in(1, &dir, true) {
                return Ok(outside);
            }
        }
        Ok(rules)
    }

    /// Adds the directory's own `.gitignore`.
    pub(super) fn enter(&self, dir: &Path) -> io::Result<Self> {
        let mut rules = self.clone();
        rules.lists.extend(read(dir, &dir.join(".gitignore"), self.ignores_case)?);
        Ok(rules)
    }

    pub(super) fn ignores(&self, path: &Path, is_dir: bool) -> bool {
        self.match_in(0, path, is_dir)
    }

    fn match_in(&self, first_list: usize, path: &Path, is_dir: bool) -> bool {
        let mut matches =
            self.lists[first_list..].iter().rev().map(|list| list.matched(path, is_dir));
        matches.find(|found| !found.is_none()).is_some_and(|found| found.is_ignore())
    }
}

pub(super) fn is_repository(dir: &Path) -> bool {
    dir.join(".git").exists()
}

/// Git ignores no file that it tracks. Without Git or a repository there are none.
pub(super) fn tracked_despite_rules(folder: &Path) -> Vec<PathBuf> {
    let mut arguments = vec![
        "-c",
        "core.fsmonitor=",
        "ls-files",
        "-z",
        "--cached",
        "--ignored",
        "--exclude-standard",
    ];
    arguments.extend(USUAL_SECRETS.lines().flat_map(|pattern| ["--exclude", pattern]));
    let listed = git(folder, &arguments);
    listed.split(|byte| *byte == 0).map(|path| OsStr::from_bytes(path).into()).collect()
}

fn git(dir: &Path, arguments: &[&str]) -> Vec<u8> {
    let output = Command::new("git").args(arguments).current_dir(dir).output();
    output.map(|output| output.stdout).unwrap_or_default()
}

fn git_path(top: &Path, arguments: &[&str]) -> Option<PathBuf> {
    let named = git(top, arguments);
    (!named.is_empty()).then(|| top.join(OsStr::from_bytes(named.trim_ascii_end())))
}

/// The user's rules for all repositories.
fn global_file(top: &Path) -> Option<PathBuf> {
    git_path(top, &["config", "--path", "core.excludesFile"]).or_else(|| {
        let config = env::var_os("XDG_CONFIG_HOME").filter(|it| !it.is_empty()).map(PathBuf::from);
        Some(config.or_else(|| Some(env::home_dir()?.join(".config")))?.join("git/ignore"))
    })
}

/// Adds the path to an error.
pub(super) fn naming(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// A file that cannot be read is an error, because it may name a secret.
fn read(base: &Path, file: &Path, ignores_case: bool) -> io::Result<Option<Rc<Gitignore>>> {
    if !file.is_file() {
        return Ok(None);
    }
    let bytes = fs::read(file).map_err(naming(file))?;
    // Git cannot read UTF-16, but its author means the same. Other encodings usually differ only in comments.
    let text = encoding_rs::UTF_8.decode(&bytes).0;
    Ok(Some(parse(base, &text, ignores_case)))
}

fn parse(base: &Path, text: &str, ignores_case: bool) -> Rc<Gitignore> {
    let mut builder = GitignoreBuilder::new(base);
    // It cannot fail.
    let _ = builder.case_insensitive(ignores_case);
    for line in text.lines() {
        // To Git, braces are ordinary characters, and an invalid pattern matches nothing.
        let plain = line.replace("\\{", "{").replace("\\}", "}");
        let _ = builder.add_line(None, &plain.replace('{', "\\{").replace('}', "\\}"));
    }
    Rc::new(builder.build().unwrap_or_else(|_| Gitignore::empty()))
}
