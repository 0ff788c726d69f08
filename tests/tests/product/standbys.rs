//! Several allocators as operators see them: what a standby says, who leads when agents cannot reach
//! the leader, and allocators of different versions.

use std::{
    io::{self, Read as _, Write as _},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

use headroom_test_support::needs;
use headroom_tests::{
    Allocators, Json, Link, Network, Started, Workspace, ZooKeeper, can_run, get, program,
    wait_until,
};
use serde_json::json;
use tokio::runtime::Runtime;
use zookeeper_client::{Acls, Client, CreateMode};

/// The registry's own node.
const META: &str = "/log_replicas/headroom";
const ROLE: &str = "/log_replicas/headroom/records/role/web";

fn text(address: &str, path: &str) -> (u16, String) {
    let (status, body) = get(address, path);
    (status, String::from_utf8_lossy(&body).into_owned())
}

#[test]
fn a_standby_says_that_it_is_one_and_who_leads() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    let leader = cluster.wait_for_leader(None);
    let (standby, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let places = [leader, standby, other].map(|number| cluster.address(number).to_owned());
    wait_until("all are in the election", || {
        places.iter().all(|place| text(place, "/metrics").1.contains("headroom_allocators 3"))
    });
    let [leads, stands_by, other] = &places;
    assert_eq!(text(stands_by, "/healthz"), (200, format!("standby; the leader is {leads}\n")));
    let (status, page) = text(stands_by, "/");
    assert!(
        status == 200 && [leads, stands_by, other].iter().all(|at| page.contains(&***at)),
        "{page}"
    );
    assert!(text(stands_by, "/metrics").1.contains("headroom_leader 0\n"));
    // As Mesos' standbys do.
    assert_eq!(text(stands_by, "/state").0, 307);

    let mut command = program("headroom");
    command.args(["--address", stands_by, "status"]);
    let asked = command.output().expect("headroom runs");
    let error = String::from_utf8_lossy(&asked.stderr);
    assert!(!asked.status.success() && error.contains(&format!("http://{leads} leads")), "{error}");

    let mut standbys = cluster.status()["standbys"].clone();
    standbys.as_array_mut().expect("a list").sort_by_key(Json::to_string);
    let mut expected = [stands_by, other];
    expected.sort();
    assert_eq!(standbys, json!(expected));
    let warns = |cluster: &Allocators| {
        cluster.status()["warnings"].to_string().contains("no other allocator can lead")
    };
    assert!(!warns(&cluster));
    [(leader + 1) % 3, (leader + 2) % 3].into_iter().for_each(|number| cluster.kill(number));
    wait_until("the leader warns that it is alone", || warns(&cluster));
}

#[test]
fn a_leader_that_no_agent_reaches_lets_another_one_lead() {
    needs!(Iproute2);
    if !can_run() || !ZooKeeper::is_installed() {
        return;
    }
    let variables = vec![("HEADROOM_AGENT_TIMEOUT", "8s".into())];
    let cluster = Allocators::start_with(Workspace::new(), variables, Some(Network::new(3)));
    let cluster = cluster.expect("ZooKeeper is installed");
    let run = cluster.start_waiting_task();
    let leader = cluster.wait_for_leader(None);
    cluster.cut(leader, Link::Agents);
    let next = cluster.wait_for_leader(Some(leader));
    wait_until("the task is back", || cluster.task("one")["state"] == "running");
    cluster.heal(leader, Link::Agents);
    wait_until("it is a standby", || {
        cluster.health(leader).is_some_and(|health| health.contains(cluster.address(next)))
    });
    assert!(cluster.log(leader).contains("it lets the next one lead"), "{}", cluster.log(leader));
    cluster.end_waiting_task();
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (6, "ready\nbye\n"), "{done:?}");
}

/// The nodes of a cluster whose allocators do not run.
struct Nodes {
    runtime: Runtime,
    client: Client,
}

impl Nodes {
    fn of(cluster: &Allocators) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let place = cluster.zookeeper.url("headroom").replace("zk://", "");
        let client = runtime.block_on(Client::connect(&place)).expect("a session");
        Self { runtime, client }
    }

    fn read(&self, path: &str) -> Json {
        let (content, _) = self.runtime.block_on(self.client.get_data(path)).expect("a node");
        serde_json::from_slice(&content).expect("JSON")
    }

    fn write(&self, path: &str, content: &str) {
        let written = self.client.set_data(path, content.as_bytes(), None);
        let _ = self.runtime.block_on(written).expect("written");
    }

    fn set(&self, path: &str, field: &str, value: Json) {
        let mut content = self.read(path);
        content[field] = value;
        self.write(path, &content.to_string());
    }
}

#[test]
fn the_next_leader_migrates_the_ensemble_s_registry() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    assert_eq!(cluster.headroom(&["role", "set", "web", "--weight", "2"]).code, 0);
    (0..3).for_each(|number| cluster.kill(number));
    let nodes = Nodes::of(&cluster);
    let present = nodes.read(META)["format"].clone();
    nodes.set(META, "format", json!(12));
    nodes.set(META, "needs", json!(2));
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    let lost = format!("{META}/records/lost_agent/A1-7");
    nodes.runtime.block_on(nodes.client.mkdir(&lost, &options)).expect("a node");
    nodes.write(&lost, r#""n7 (lend-only)""#);

    cluster.start_allocator(0);
    wait_until("it leads", || cluster.headroom(&["nodes"]).out.contains("n7"));
    assert_eq!(nodes.read(&lost), json!({ "hostname": "n7", "lends_only": true }));
    // With `needs`, an allocator of 0.13 would still lead.
    let meta = nodes.read(META);
    assert_eq!((&meta["format"], &meta["needs"]), (&present, &Json::Null));
    assert_eq!(nodes.read(ROLE)["weight_milli"], 2_000);

    cluster.kill(0);
    nodes.write(ROLE, "{");
    cluster.start_allocator(0);
    wait_until("it refuses", || cluster.log(0).contains("record \"role/web\" can't be read"));
}

/// Passes connections on to ZooKeeper, which never learns that they continue a session.
#[derive(Clone)]
struct Forgetful {
    member: String,
    clients: Arc<Mutex<Vec<TcpStream>>>,
}

impl Forgetful {
    fn start(member: String) -> (Self, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let proxy = Self { member, clients: Arc::default() };
        let passing = proxy.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let passing = passing.clone();
                thread::spawn(move || passing.pass(client));
            }
        });
        (proxy, address)
    }

    fn pass(&self, mut client: TcpStream) -> io::Result<()> {
        self.clients.lock().expect("no panic").push(client.try_clone()?);
        let mut member = TcpStream::connect(&self.member)?;
        // Length, version, last change, timeout, session.
        let mut request = [0; 4 + 4 + 8 + 4 + 8];
        client.read_exact(&mut request)?;
        request[20..].fill(0);
        member.write_all(&request)?;
        let (mut answers, mut to_client) = (member.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut answers, &mut to_client));
        io::copy(&mut client, &mut member)?;
        member.shutdown(Shutdown::Both)
    }

    fn break_connections(&self) {
        for client in self.clients.lock().expect("no panic").drain(..) {
            let _ = client.shutdown(Shutdown::Both);
        }
    }
}

#[test]
fn a_replaced_session_ends_the_leadership() {
    let workspace = Workspace::new();
    let Some(zookeeper) = ZooKeeper::start(1, workspace.path()) else { return };
    let url = zookeeper.url("headroom");
    let member = url.trim_start_matches("zk://").trim_end_matches("/headroom");
    let (proxy, address) = Forgetful::start(member.to_owned());
    let mut command = program("headroom allocator");
    command.args(["--listen", "127.0.0.1:0", "--registry", &format!("zk://{address}/headroom")]);
    command.arg("--state-dir").arg(workspace.state());
    let allocator = Started::new(command, workspace.path());
    let terms = || allocator.err().matches("listening").count();
    wait_until("it leads", || terms() > 0);
    let before = terms();
    proxy.break_connections();
    wait_until("it notices", || allocator.err().contains("has replaced the session"));
    wait_until("it leads again", || terms() > before);
}

#[test]
fn a_client_that_reaches_only_standbys_names_the_leader() {
    needs!(Iproute2);
    let Some(cluster) = can_run().then(Allocators::start_on_hosts).flatten() else { return };
    let leader = cluster.wait_for_leader(None);
    cluster.cut(leader, Link::Agents);
    let words =
        format!("names {} as the leader, which this machine cannot reach", cluster.address(leader));
    wait_until("it names the leader while it waits", || {
        let asked = cluster.headroom(&["status"]);
        asked.err.contains(&words) && !asked.err.contains("headroom up")
    });
}
