//! How each caller calls, and what they are told.

use super::world::World;
use headroom_tests::{Done, Started, program};
use std::{
    fmt,
    io::Write as _,
    os::unix::process::CommandExt as _,
    process::{Command, Output, Stdio},
};

/// The system's user without rights.
const NOBODY: u32 = 65_534;
/// Longer than any refusal takes.
const TIMEOUT: &str = "20";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// On another machine, without a proof.
    Stranger,
    /// Likewise, with the key of a node.
    Node,
    /// Likewise, with a framework's token.
    Token(&'static str),
    /// Likewise, with the key of a person.
    Person(&'static str),
    /// Likewise, with a secret over plain http.
    Plain(&'static str),
    /// A foreign page in the browser of a signed-in operator, on another machine.
    Browser,
    /// A browser whose owner's rights were revoked.
    FormerBrowser,
    /// A user of the allocator's machine.
    User,
    /// A task of such a user.
    Task,
    /// A task of root.
    RootTask,
}

/// What became of an attempt.
pub(crate) struct Answer {
    pub(crate) is_refused: bool,
    pub(crate) said: String,
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stranger => f.write_str("another machine"),
            Self::Node => f.write_str("a node's key"),
            Self::Token(name) => write!(f, "the token {name}"),
            Self::Person(name) => write!(f, "{name}'s key"),
            Self::Plain(name) => write!(f, "{name}, unencrypted"),
            Self::Browser => f.write_str("a foreign page"),
            Self::FormerBrowser => f.write_str("carol's browser"),
            Self::User => f.write_str("a local user"),
            Self::Task => f.write_str("a user's task"),
            Self::RootTask => f.write_str("a task of root"),
        }
    }
}

impl Caller {
    fn is_elsewhere(self) -> bool {
        !matches!(self, Self::User | Self::Task | Self::RootTask)
    }

    /// `attempt`: a line of the command line, or a request as `POST /path BODY`.
    pub(crate) fn tries(self, world: &World, attempt: &str) -> Answer {
        self.tries_at(world, world.cluster.address(), attempt)
    }

    /// The same with the allocator at `address`.
    pub(crate) fn tries_at(self, world: &World, address: &str, attempt: &str) -> Answer {
        let attempt = world.named(attempt);
        let words: Vec<_> = attempt.split(' ').collect();
        match words[0] {
            "headroom" => self.types(world, address, &words[1..]),
            "join" => joins(world, words[1]),
            method => {
                let body = attempt.splitn(3, ' ').nth(2).unwrap_or_default();
                self.asks(world, address, [method, words[1], body])
            }
        }
    }

    fn types(self, world: &World, address: &str, line: &[&str]) -> Answer {
        if let Self::Task | Self::RootTask = self {
            return in_a_task(world, self == Self::RootTask, line);
        }
        let home = |name: &str| world.path(name);
        let own = program("headroom");
        let mut command = match self {
            Self::User => Command::new(home("headroom")),
            _ => own,
        };
        command.args(["--address", address]).args(line).current_dir("/");
        command.env("HOME", "/nowhere").env_remove("XDG_CONFIG_HOME");
        match self {
            Self::Node => _ = command.env("HOME", home("node")),
            Self::Person(name) => _ = command.env("HOME", home(name)),
            Self::Token(name) => {
                command.env("HEADROOM_CREDENTIAL", home(name)).env("HEADROOM_CA", home("ca.pem"));
            }
            Self::User => _ = command.uid(NOBODY).gid(NOBODY),
            _ => {}
        }
        let run = || Started::new(command, world.cluster.workspace.path()).done();
        told(&if self.is_elsewhere() { world.elsewhere(run) } else { run() })
    }

    fn asks(self, world: &World, address: &str, [method, path, body]: [&str; 3]) -> Answer {
        // The agent's port names itself, as `//agent/state`.
        let (scheme, place, path) = match path.strip_prefix("//agent") {
            Some(path) => ("http", address.replace(":5050", ":5051"), path),
            None if matches!(self, Self::User | Self::Plain(_)) => {
                ("http", address.to_owned(), path)
            }
            None => ("https", address.to_owned(), path),
        };
        let mut curl = Command::new("curl");
        curl.args(["-s", "-S", "-i", "--max-time", TIMEOUT, "-X", method]);
        curl.arg("--cacert").arg(world.path("ca.pem")).arg(format!("{scheme}://{place}{path}"));
        let is_json = body.starts_with(['{', '[']);
        if !body.is_empty() {
            let kind = if is_json { "json" } else { "x-www-form-urlencoded" };
            curl.args(["-H", &format!("Content-Type: application/{kind}"), "-d", body]);
        }
        match self {
            // `name` may be that of another token, to which the secret does not belong.
            Self::Token(name) | Self::Plain(name) => {
                curl.args(["-u", &world.named(&format!("{name}:{{{name}}}"))]);
            }
            Self::Browser => {
                curl.args(["-H", &world.named("Cookie: headroom={cookie}")]);
                curl.args(["-H", "Origin: http://evil.example"]);
            }
            Self::FormerBrowser => {
                curl.args(["-H", &world.named("Cookie: headroom={former-cookie}")]);
            }
            Self::User => _ = curl.uid(NOBODY).gid(NOBODY),
            _ => {}
        }
        let mut run = || curl.output().expect("curl");
        answered(&if self.is_elsewhere() { world.elsewhere(run) } else { run() })
    }
}

fn told(done: &Done) -> Answer {
    Answer { is_refused: done.code != 0, said: format!("{}{}", done.err, done.out) }
}

/// Only these statuses say that somebody may not do something. A client may refuse the server itself.
fn answered(output: &Output) -> Answer {
    let answer = String::from_utf8_lossy(&output.stdout).into_owned();
    let status = answer.split(' ').nth(1).unwrap_or_default();
    let is_refused = ["401", "403", "410"].contains(&status) || !output.status.success();
    let said = answer.split_once("\r\n\r\n").map_or(answer.as_str(), |(_, body)| body);
    Answer { is_refused, said: format!("{said}{}", String::from_utf8_lossy(&output.stderr)) }
}

fn in_a_task(world: &World, is_root: bool, line: &[&str]) -> Answer {
    let program = world.path("headroom").display().to_string();
    let user = if is_root { "root" } else { "nobody" };
    let command = ["--user", user, "--", "env", "HOME=/", &program, "--address"];
    told(&world.cluster.run(&[&command[..], &[world.cluster.address()], line].concat()))
}

/// Pastes an invitation on the other machine.
fn joins(world: &World, invitation: &str) -> Answer {
    let mut command = program("headroom");
    command.arg("join").arg("--no-start").arg("--state-dir").arg(world.path("guest"));
    command.env("HOME", world.path("guest")).env_remove("XDG_CONFIG_HOME");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = world.elsewhere(|| {
        let mut joining = command.spawn().expect("started");
        writeln!(joining.stdin.take().expect("a pipe"), "{invitation}").expect("pasted");
        joining.wait_with_output().expect("an end")
    });
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    Answer { is_refused: !output.status.success(), said }
}
