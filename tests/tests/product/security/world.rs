//! A closed cluster on one machine, and another machine in its network: whoever calls has a key, a
//! secret or an invitation from before.

use headroom_test_support::link_program;
use headroom_tests::{Cluster, Json, Link, Network, Settings, Started, program, wait_for};
use serde_json::json;
use std::{
    collections::BTreeMap,
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The host beside the allocator's.
const OTHER: usize = 0;
/// The tasks get a place, though nobody may write to that socket.
const AGENT: &str = "docker_socket = \"/no/such/socket\"\n[attributes]\ndocker = \"yes\"\n";

pub(crate) struct World {
    pub(crate) cluster: Cluster,
    network: Network,
    /// What attempts name: `{node}` is the node's name.
    names: BTreeMap<&'static str, String>,
    _tasks: Vec<Started>,
}

impl World {
    pub(crate) fn new() -> Self {
        let network = Network::new(1);
        let own = Network::own_address(Link::Agents);
        let agent = format!("listen = \"{own}:5051\"\n{AGENT}");
        let settings = Settings { listen: format!("{own}:5050"), ..Settings::quick() };
        let settings = settings.agent(&agent);
        let mut cluster = Cluster::up(&settings);
        let expired = expire_an_invitation(&mut cluster, &settings);
        let names = BTreeMap::from([("expired", expired)]);
        let mut world = Self { cluster, network, names, _tasks: Vec::new() };
        world.let_people_in();
        world.start_tasks();
        world
    }

    /// Does `work` on the machine beside the allocator's.
    pub(crate) fn elsewhere<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        self.network.there(OTHER, work)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.cluster.workspace.path().join(name)
    }

    /// An attempt with the names of this cluster.
    pub(crate) fn named(&self, attempt: &str) -> String {
        let names = self.names.iter();
        names
            .fold(attempt.to_owned(), |text, (name, own)| text.replace(&format!("{{{name}}}"), own))
    }

    /// As an operator, who may do it.
    pub(crate) fn operate(&self, line: &[&str]) -> String {
        let done = self.cluster.headroom(line);
        assert_eq!(done.code, 0, "{line:?}: {done:?}");
        done.out
    }

    pub(crate) fn invite(&self, line: &[&str]) -> Json {
        let text = self.operate(&[&["invite", "--json"], line].concat());
        serde_json::from_str(&text).expect("JSON")
    }

    fn let_people_in(&mut self) {
        // Users of this machine start a copy: the build's own folder may be closed to them.
        let own = program("headroom").get_program().to_owned();
        link_program(own, self.path("headroom"));
        fs::write(self.path("ca.pem"), self.operate(&["ca"])).expect("written");
        let tokens = [
            ("spark", vec!["--role", "eng", "--user", "nobody"]),
            ("flink", vec!["--role", "flink", "--user", "nobody"]),
            ("watch", vec!["--viewer"]),
            ("former", vec!["--operator"]),
        ];
        for (name, rights) in tokens {
            let token = self.operate(&[&["token", "create", name], &rights[..]].concat());
            let secret: Json = serde_json::from_str(&token).expect("JSON");
            self.names.insert(name, secret["secret"].as_str().expect("a secret").to_owned());
            fs::write(self.path(name), token).expect("written");
        }
        for (name, line) in
            [("alice", vec!["--person", "alice"]), ("carol", vec!["--person", "carol"])]
        {
            let invited = self.invite(&line);
            self.join(name, &invited);
            self.names.insert("used", text(&invited["invitation"]));
        }
        for (name, cookie) in [("dora", "cookie"), ("carol", "former-cookie")] {
            let link = text(&self.invite(&["--person", name, "--operator"])["link"]);
            self.names.insert(cookie, self.sign_in(&link));
            let path = link.split_once("/sign-in/").expect("a link").1.to_owned();
            self.names.insert("used-link", path);
        }
        for name in ["former", "carol"] {
            self.operate(&["revoke", name]);
        }
        let node = self.invite(&[]);
        self.join_node(&self.path("member"), &node);
        // Somebody has copied the node's key.
        let stolen = self.path("node/.config/headroom");
        fs::create_dir_all(&stolen).expect("a directory");
        for file in ["member.key", "membership.json"] {
            fs::copy(self.path("member/meta").join(file), stolen.join(file)).expect("copied");
        }
    }

    fn start_tasks(&mut self) {
        let line = ["--env", "KEY=hidden", "--", "sh", "-c", "echo hidden; sleep 1000"];
        let victim = self.cluster.run_named("victim", &line);
        let node = self.cluster.node();
        self.names.insert("node", text(&node["hostname"]));
        self.names.insert("agent", text(&node["agent_id"]));
        self.names.insert("framework", text(&self.cluster.task("victim")["framework_id"]));
        let sandbox = wait_for("a sandbox", || self.cluster.sandbox_file("stdout"));
        self.names.insert("sandbox", sandbox.parent().expect("a directory").display().to_string());
        self._tasks.push(victim);
    }

    /// Signs somebody in on the other machine.
    fn join(&self, name: &str, invited: &Json) {
        let mut command = program("headroom");
        command.arg("join").env("HOME", self.path(name)).env_remove("XDG_CONFIG_HOME");
        self.paste(command, &text(&invited["invitation"]));
    }

    /// Makes a machine's state directory that of a member.
    pub(crate) fn join_node(&self, state: &Path, invited: &Json) {
        let mut command = program("headroom");
        command.args(["join", "--no-start", "--state-dir"]).arg(state);
        self.paste(command, &text(&invited["invitation"]));
    }

    fn paste(&self, mut command: Command, line: &str) {
        let done = self.elsewhere(|| {
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
            let mut joining = command.spawn().expect("started");
            writeln!(joining.stdin.take().expect("a pipe"), "{line}").expect("pasted");
            joining.wait_with_output().expect("an end")
        });
        assert!(done.status.success(), "{done:?}");
    }

    /// Signs a browser in, and returns its cookie.
    fn sign_in(&self, link: &str) -> String {
        let origin = format!("Origin: https://{}", self.cluster.address());
        let mut curl = Command::new("curl");
        curl.args(["-s", "-i", "-X", "POST", "-H", &origin, link]);
        curl.arg("--cacert").arg(self.path("ca.pem"));
        let answer = self.elsewhere(|| curl.output()).expect("curl");
        let answer = String::from_utf8_lossy(&answer.stdout).into_owned();
        let cookie = answer.split_once("headroom=").expect(&answer).1;
        cookie.split(';').next().unwrap_or_default().to_owned()
    }
}

pub(crate) fn text(json: &Json) -> String {
    json.as_str().unwrap_or_else(|| panic!("{json} is no text")).to_owned()
}

/// An invitation that ended long ago, as its record says.
fn expire_an_invitation(cluster: &mut Cluster, settings: &Settings) -> String {
    let invited = cluster.headroom(&["invite", "--json"]).json();
    let file = cluster.workspace.path().join("registry.jsonl");
    let place = file.display().to_string();
    let saved = cluster.headroom(&["registry", "save", &place]);
    assert_eq!(saved.code, 0, "{saved:?}");
    let records = fs::read_to_string(&file).expect("a registry");
    let until = json!({"until_s": invited["until_unix_s"]}).to_string();
    let until = until.trim_matches(['{', '}']);
    assert!(records.contains(until), "{until}: {records}");
    fs::write(&file, with_checksum(&records.replace(until, "\"until_s\":1000"))).expect("written");
    cluster.kill_allocator();
    let registry = cluster.workspace.state().join("allocator").display().to_string();
    let restored = cluster.headroom(&["registry", "restore", &place, &registry, "--replace"]);
    assert_eq!(restored.code, 0, "{restored:?}");
    cluster.restart_up(settings);
    text(&invited["invitation"])
}

/// A copy of a registry begins with the CRC-32 of its first line, with the checksum 0, and of all that
/// follows that line.
fn with_checksum(copy: &str) -> String {
    // The name of the directory with its files is optional, and no part of that.
    let copy = copy.replacen(r#","files":"registry.jsonl.files""#, "", 1);
    let (head, lines) = copy.split_once('\n').expect("lines");
    let (head, _) = head.rsplit_once(':').expect("a checksum at the end");
    let bytes = format!("{head}:0}}{lines}").into_bytes();
    let sum = bytes.iter().fold(u32::MAX, |sum, byte| {
        let step = |sum: u32, _| (sum >> 1) ^ (0xedb8_8320 & (sum & 1).wrapping_neg());
        (0..8).fold(sum ^ u32::from(*byte), step)
    });
    format!("{head}:{}}}\n{lines}", !sum)
}
