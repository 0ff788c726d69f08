//! Tells the owner of a failed task when isolation is the likely cause.

use nix::ifaddrs::getifaddrs;
use std::{
    env,
    ffi::OsStr,
    fs,
    net::IpAddr,
    path::{Component, Path, PathBuf},
};

/// Tell an isolated task its [`Visibility`], as lists like PATH.
const HIDDEN_VARIABLE: &str = "HEADROOM_HIDDEN_PATHS";
const READABLE_VARIABLE: &str = "HEADROOM_READABLE_PATHS";
const WRITABLE_VARIABLE: &str = "HEADROOM_WRITABLE_PATHS";
/// Each isolated task has its own.
pub const PRIVATE_DIRS: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];
/// As many as the kernel follows.
const MAX_LINKS: usize = 40;

/// The kernel's errors for what is hidden, as C, Python, Go and Java print them, in lower case.
const MISSING: [&str; 9] = [
    "unable to open",
    "couldn't open",
    "no such file",
    "nosuchfile",
    "does not exist",
    "not found",
    "nonexistent",
    "permission denied",
    "can't cd",
];
const CREATION: [&str; 3] = ["cannot create", "cannot touch", "cannot move"];
const UNREACHABLE: [&str; 4] = ["refused", "timed out", "not permitted", "failed to connect"];
const QUOTES: [char; 5] = ['\'', '"', '`', '‘', '’'];
/// Only the node's owner can put links there.
const PROGRAM_DIRS: [&str; 2] = ["/usr/local/bin", "/usr/bin"];
const LOOPBACK: [&str; 3] = ["127.0.0.1", "localhost", "::1"];

/// What an isolated task sees of its node's files. The most specific path wins.
#[derive(Debug)]
pub struct Visibility {
    pub hidden: Vec<PathBuf>,
    pub readable: Vec<PathBuf>,
    pub writable: Vec<PathBuf>,
}

impl Visibility {
    /// `None`: this process is not in an isolated task.
    #[must_use]
    pub fn of_this_task() -> Option<Self> {
        let paths = |name| {
            Some(env::split_paths(&env::var_os(name)?).filter(|path| path.is_absolute()).collect())
        };
        Some(Self {
            hidden: paths(HIDDEN_VARIABLE)?,
            readable: paths(READABLE_VARIABLE).unwrap_or_default(),
            writable: paths(WRITABLE_VARIABLE)?,
        })
    }

    #[must_use]
    pub fn variables(&self) -> [(String, String); 3] {
        [
            (HIDDEN_VARIABLE, &self.hidden),
            (READABLE_VARIABLE, &self.readable),
            (WRITABLE_VARIABLE, &self.writable),
        ]
        .map(|(name, paths)| {
            (
                name.to_owned(),
                paths.iter().map(|path| path.to_string_lossy()).collect::<Vec<_>>().join(":"),
            )
        })
    }

    /// A sentence about `errors`, the last output of the task, if they fit its isolation. `resolve` says where a path
    /// in them leads.
    pub fn hint(&self, errors: &str, resolve: fn(&Path) -> PathBuf) -> Option<String> {
        let cause = errors.lines().rev().find_map(|line| self.cause(line, resolve));
        // Python names no address.
        let is_python_refused = errors.contains(".connect(") && errors.contains("[Errno 1] ");
        let cause = cause.or_else(|| is_python_refused.then(|| closed_port("PORT")))?;
        Some(format!("this node isolates lent tasks: {cause}"))
    }

    fn cause(&self, line: &str, resolve: fn(&Path) -> PathBuf) -> Option<String> {
        let lower = line.to_lowercase();
        let has = |words: &[&str]| words.iter().any(|word| lower.contains(word));
        if has(&["read-only file system"]) {
            return Some(self.not_writable());
        }
        if has(&["address already in use", "eaddrinuse"]) {
            return Some("they cannot bind ports that its owners or other tasks use; request some with --ports, and listen on $PORT0".to_owned());
        }
        if has(&UNREACHABLE) && (has(&LOOPBACK) || names_this_machine(line)) {
            return Some(closed_port(port_in(&lower).unwrap_or("PORT")));
        }
        let words = words(line).into_iter().filter(|_| has(&MISSING));
        let mut paths = words.map(|word| without_dots(&resolve(Path::new(word))));
        let (hidden, path) = paths.find_map(|path| Some((self.hiding(&path)?, path)))?;
        if hidden.ends_with("headroom") {
            return Some("they cannot read Headroom's keys and settings".to_owned());
        }
        if has(&CREATION) {
            return Some(self.not_writable());
        }
        // A program needs the files beside it. Other directories may hold what the owner would not show.
        let is_program = path.starts_with("/opt") && path.iter().any(|name| name == "bin");
        let depth = if is_program { 3 } else { usize::MAX };
        let is_literal = |name: &&OsStr| !name.to_string_lossy().contains(['*', '?', '[']);
        let needed: PathBuf = path.iter().take(depth).take_while(is_literal).collect();
        Some(format!(
            "{} is hidden from them; send {} with the job, or {}; writing there needs `writable_paths`",
            hidden.display(),
            path.display(),
            advice_for_path("readable_paths", &narrowed(&needed))
        ))
    }

    /// It names no directory: the one in the error may be the owner's, above the one that the task wants.
    fn not_writable(&self) -> String {
        let shared: String =
            self.writable.iter().map(|path| format!(", {}", path.display())).collect();
        format!(
            "they can write only to $HOME, /tmp, /var/tmp, /dev/shm{shared}; {}, with a directory for your files",
            advice_for_path("writable_paths", Path::new("DIRECTORY"))
        )
    }

    /// Whether this process finds nothing, or only a stand-in, where its node may have this directory.
    #[must_use]
    pub fn withholds(&self, dir: &Path) -> bool {
        let real = follow_links(dir);
        let is_private = PRIVATE_DIRS.iter().any(|private| real == Path::new(private));
        let is_hidden = self.hiding(&real).is_some_and(|hidden| *hidden == real || !real.exists());
        is_hidden || is_private && !self.writable.contains(&real)
    }

    /// The hidden directory that a path is in.
    #[must_use]
    pub fn hiding(&self, path: &Path) -> Option<&PathBuf> {
        let hidden = self.hidden.iter().filter(|hidden| path.starts_with(hidden)).max()?;
        let is_shared = self
            .writable
            .iter()
            .chain(&self.readable)
            .any(|shared| path.starts_with(shared) && shared.starts_with(hidden));
        (!is_shared).then_some(hidden)
    }
}

/// A path in quotes is one word.
fn words(line: &str) -> Vec<&str> {
    let parts: Vec<_> = line.split(QUOTES).collect();
    let mut words = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        if part.starts_with('/') && (1..parts.len() - 1).contains(&index) {
            words.push(*part);
        } else {
            words.extend(part.split(|c: char| c.is_whitespace() || ":(),".contains(c)));
        }
    }
    words
}

fn without_dots(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for step in path.components() {
        if step == Component::ParentDir {
            plain.pop();
        } else {
            plain.push(step);
        }
    }
    plain
}

/// Owners paste the advice, so it never names a directory that many services or people share, such as `/srv`.
fn narrowed(path: &Path) -> PathBuf {
    let is_system = path.starts_with("/var") || path.starts_with("/usr");
    let shared_depth = if is_system { 3 } else { 2 };
    let is_shared = path.components().count() <= shared_depth;
    if is_shared { path.join("DIRECTORY") } else { path.to_owned() }
}

fn closed_port(port: &str) -> String {
    let advice = advice("allowed_host_ports", port);
    format!(
        "they cannot reach its local services or the tasks of other people; for a service, {advice}"
    )
}

/// Names the line of `agent.toml` that opens a path.
#[must_use]
pub fn advice_for_path(setting: &str, path: &Path) -> String {
    advice(setting, &format!("\"{}\"", path.display()))
}

fn advice(setting: &str, entry: &str) -> String {
    format!("ask the node's owner for `{setting} = [{entry}]` in agent.toml")
}

/// The last port in a text such as `127.0.0.1:80` or `port 80`.
fn port_in(line: &str) -> Option<&str> {
    let port = |(at, separator): (usize, &str)| {
        let digits = line[at + separator.len()..].split(|c: char| !c.is_ascii_digit()).next()?;
        // The end of the address `::1` is no port.
        (digits.parse::<u16>().is_ok() && !line[..at].ends_with(':')).then_some(digits)
    };
    ["port ", "port=", "127.0.0.1/", ":"]
        .iter()
        .find_map(|separator| line.rmatch_indices(separator).find_map(port))
}

/// Whether the text has an IPv4 address by which others reach this machine.
#[must_use]
pub fn names_this_machine(text: &str) -> bool {
    let words = text.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
    let named: Vec<IpAddr> = words.filter_map(|word| word.parse().ok()).collect();
    let own = || {
        getifaddrs().into_iter().flatten().filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()))
    };
    !named.is_empty() && own().any(|ip| !ip.is_loopback() && named.contains(&ip.into()))
}

/// Where the node's program of this name or path leads. Any other word stays as it is.
#[must_use]
pub fn follow_program(word: &Path) -> PathBuf {
    let paths = PROGRAM_DIRS.iter().map(Path::new).map(|dir| (dir, dir.join(word)));
    let mut programs = paths.filter(|(dir, path)| path.parent() == Some(dir));
    programs.find_map(|(_, path)| path.canonicalize().ok()).unwrap_or_else(|| word.to_owned())
}

/// Where a path leads for this process, also if nothing is there.
#[must_use]
pub fn follow_links(path: &Path) -> PathBuf {
    let mut reached = env::current_dir().unwrap_or_default();
    follow(&mut reached, path, &mut 0);
    reached
}

fn follow(reached: &mut PathBuf, path: &Path, links: &mut usize) {
    for step in path.components() {
        if step == Component::ParentDir {
            reached.pop();
        } else if let Ok(target) = fs::read_link(reached.join(step))
            && *links < MAX_LINKS
        {
            *links += 1;
            follow(reached, &target, links);
        } else {
            reached.push(step);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_that_fit_get_a_hint() {
        let visibility = Visibility {
            readable: Vec::new(),
            hidden: vec!["/home".into(), "/opt".into()],
            writable: vec!["/home/shared".into()],
        };
        let hint = |errors| visibility.hint(errors, Path::to_owned).unwrap_or_default();
        for (errors, words) in [
            ("touch: cannot touch '/srv/x': Read-only file system", "/dev/shm, /home/shared;"),
            (
                "mkdir: cannot create directory ‘/srv/shop’: Read-only file system",
                r#"["DIRECTORY"]"#,
            ),
            ("touch: cannot touch '/home/a/b': No such file", "writable_paths"),
            ("cat: '/home/a/*.csv': No such file", r#"readable_paths = ["/home/a"]"#),
            ("cat: /opt/a/b/../key: No such file", r#"readable_paths = ["/opt/a/key"]"#),
            ("cat: '/home/my data/a': No such file", r#"readable_paths = ["/home/my data/a"]"#),
            ("ls: cannot access '/home': No such file", r#"["/home/DIRECTORY"]"#),
            ("java.nio.file.NoSuchFileException: /home/a", "send /home/a with"),
            ("curl: (37) Couldn't open file /home/a", "send /home/a with"),
            ("fatal: repository '/home/a' does not exist", "send /home/a with"),
            ("cannot fetch file:///home/a: not found", "send /home/a with"),
            ("Failed to connect to 127.0.0.1 port 81 after 0 ms: Couldn't connect", "ports = [81]"),
            ("sock.connect(sa)\nPermissionError: [Errno 1] Operation not permitted", "[PORT]"),
            ("[Errno 2] No such file or directory: '/home/a/b'\n", "/home is hidden"),
            ("sh: /opt/a/bin/b: not found", r#"`readable_paths = ["/opt/a"]`"#),
            ("connect to 127.0.0.1:6379: Connection timed out", "`allowed_host_ports = [6379]`"),
            ("curl: (7) Failed to connect to localhost port 80: refused", "ports = [80]"),
            ("connect to ::1: Operation not permitted", "ports = [PORT]"),
        ] {
            assert!(hint(errors).contains(words), "{}", hint(errors));
        }
        for other in [
            "cat: /homework: No such file or directory",
            "cat: /home/shared/x: No such file or directory",
            "wrote /home/a",
            "",
        ] {
            assert_eq!(hint(other), "", "{other}");
        }
    }
}
