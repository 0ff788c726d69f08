//! The ports of a server stay its owner's.

use super::{AS_INSTALLED, stop_agent, with_one_node};
use headroom_test_support::needs;
use headroom_tests::Shell;

const RESERVED: &str = "/proc/sys/net/ipv4/ip_local_reserved_ports";

/// Binds ports in all the ways there are, and prints those that it has got.
const TRY_PORTS: &str = "import errno, socket as s, sys
def can_bind(port, family, kind, option):
    with s.socket(family, kind) as it:
        it.setsockopt(s.SOL_SOCKET, option, 1)
        try:
            it.bind(('', port))
        except OSError as error:
            assert error.errno == errno.EADDRINUSE
            return False
        return True
for word in sys.argv[1:]:
    kind = s.SOCK_DGRAM if 'u' in word else s.SOCK_STREAM
    ways = [(f, kind, o) for f in (s.AF_INET, s.AF_INET6) for o in (s.SO_REUSEADDR, s.SO_REUSEPORT)]
    if any(can_bind(int(word.strip('u')), *way) for way in ways):
        print(word)
";

fn open_to(user: Shell<'_>, ports: &str) -> String {
    user.write_file("try.py", TRY_PORTS);
    user.out(&format!("headroom run --upload try.py python3 try.py {ports} | xargs"))
}

#[test]
fn the_owners_redis_restarts_beside_a_job_that_retries_its_port() {
    needs!(Redis);
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    let root = cluster.nodes[0].shell("root");
    let start = |port| {
        format!(
            "redis-server --port {port} --save '' --daemonize yes --pidfile /srv/pid > /dev/null"
        )
    };
    let is_owners =
        |port| format!("[ \"$(redis-cli -p {port} config get dir | tail -1)\" = /srv ]");
    let borrow = |port| {
        ann.out(&format!(
            "headroom run --queue -c 0.1 -n p{port} -- sh -c 'until redis-server --port {port} --save \"\"; do sleep 0.01; done'"
        ))
    };
    root.out(&start(6379));
    root.until(&is_owners(6379));
    borrow(6379);
    ann.until("headroom logs p6379 | grep 'Address already in use'");
    root.out(&format!(
        "for _ in $(seq 50); do
            redis-cli shutdown; sleep 0.05; {}
            timeout 20 sh -c 'until redis-cli ping; do sleep 0.01; done' > /dev/null 2>&1; {}
        done; redis-cli shutdown",
        start(6379),
        is_owners(6379)
    ));
    ann.out("headroom logs p6379 > log; [ $(grep -c 'already in use' log) -ge 10 ]; ! grep 'Ready to accept' log");

    // No owner has used this one, so the job gets it until one wants it.
    borrow(6380);
    ann.until("headroom logs p6380 | grep 'Ready to accept'");
    root.out(&start(6380));
    ann.until("headroom inspect p6380 | grep 'owner needs port 6380'");
    root.until(&format!("{}; {}", start(6380), is_owners(6380)));
    root.out("redis-cli -p 6380 shutdown");
}

#[test]
fn used_and_listed_ports_stay_closed_and_jobs_get_others() {
    needs!(Python);
    let settings = "owner_ports = [5432, '20000-29996', '40000-50000']\nlent_sockets_limit = 100";
    let preparation = format!("{AS_INSTALLED}; echo 45000 > {RESERVED}");
    let Some(mut cluster) = with_one_node(&preparation, settings) else { return };
    let root = cluster.nodes[0].shell("root");
    root.write_file("try.py", TRY_PORTS);
    root.out("python3 try.py 8080");
    let name_server = root.spawn(
        "exec python3 -c 'import socket as s, time; it = s.socket(s.AF_INET6, s.SOCK_DGRAM); it.bind((\"\", 8053)); time.sleep(12)'",
    );
    root.until("grep -z '8080.*8053' state/meta/owner_ports.json");
    drop(name_server);
    // Without tasks the agent removes its cgroups, so the kernel forgets as much as in a reboot.
    stop_agent(&cluster);
    cluster.join(0, settings);
    let ann = cluster.laptop.shell("ann");
    let root = cluster.nodes[0].shell("root");
    assert_eq!(open_to(ann, "8080 u8080 u8053 8053 5432 u5432 5050 8081"), "u8080 8053 8081");
    ann.fails("headroom run python3 -m http.server 8080", "request some with --ports");
    assert_eq!(ann.out("headroom run --ports 3 --upload try.py sh -c 'python3 try.py $PORT0 $PORT1 $PORT2' | xargs"), "29997 29998 29999");

    let leak = "headroom run python3 -c 'import socket as s\nheld = []\ntry:\n while True: held.append(s.socket(s.AF_INET, s.SOCK_DGRAM)); held[-1].bind((\"\", 0))\nexcept OSError as error: print(len(held), error.errno)'";
    // The second one gets as many, so the first one's were all given back.
    assert_eq!([ann.out(leak), ann.out(leak)], ["100 23", "100 23"]);

    root.out(
        "headroom status | grep 'closed to lent tasks:.* 8080'; headroom lending forget --local",
    );
    root.until("! headroom status | grep 8080");
    assert_eq!(open_to(ann, "8080 5432"), "8080");

    assert_eq!(root.out(&format!("cat {RESERVED}")), "40000-50000");
    stop_agent(&cluster);
    assert_eq!(root.out(&format!("headroom lending off > /dev/null; cat {RESERVED}")), "45000");
}

#[test]
fn ports_that_owners_have_left_behind_do_not_fail_a_bind_to_port_zero() {
    needs!(Python);
    let Some(cluster) = with_one_node(AS_INSTALLED, "") else { return };
    let root = cluster.nodes[0].shell("root");
    root.write_file("try.py", TRY_PORTS);
    root.out("python3 try.py $(seq 40000 40999)");
    let ann = cluster.laptop.shell("ann");
    assert_eq!(open_to(ann, "40000 40999 8080"), "8080");
    // It keeps the last of those ports during two of the agent's scans.
    let listen = "import socket, time
held = None
for _ in range(2000):
    server = socket.create_server(('', 0))
    if 40000 <= server.getsockname()[1] < 41000:
        held = server
time.sleep(11)
print(held is not None)
";
    ann.write_file("listen.py", listen);
    assert_eq!(
        ann.out("timeout 120 headroom run -n zero --upload listen.py python3 listen.py"),
        "True"
    );
    ann.out("headroom inspect zero > inspected; ! grep 'owner needs' inspected");
}

#[test]
fn a_bind_to_port_zero_gets_no_listed_port_after_the_kernels_setting_is_reset() {
    needs!(Python);
    let Some(cluster) = with_one_node(AS_INSTALLED, "owner_ports = ['40000-40999']") else {
        return;
    };
    cluster.nodes[0].shell("root").out(&format!("echo > {RESERVED}"));
    let listen = "import errno, socket
errors = set()
for _ in range(2000):
    try:
        assert not 40000 <= socket.create_server(('', 0)).getsockname()[1] < 41000
    except OSError as error:
        errors.add(errno.errorcode[error.errno])
print(*errors)
";
    let ann = cluster.laptop.shell("ann");
    ann.write_file("listen.py", listen);
    assert_eq!(ann.out("headroom run --upload listen.py python3 listen.py"), "EADDRINUSE");
}

#[test]
fn an_owner_keeps_more_ports_than_the_kernel_can_report_at_once() {
    needs!(Python);
    let Some(cluster) = with_one_node(AS_INSTALLED, "") else { return };
    let root = cluster.nodes[0].shell("root");
    let agent = cluster.daemon_pids()[0];
    // The stopped agent reads no reports, and the kernel's queue holds 4,096.
    let listen = format!(
        "import os, signal, socket, time
held = [socket.create_server(('', port)) for port in range(10000, 15000)]
os.kill({agent}, signal.SIGCONT)
time.sleep(2)
"
    );
    root.write_file("listen.py", &listen);
    root.out(&format!("ulimit -n 6000; kill -STOP {agent}; python3 listen.py"));
    assert_eq!(open_to(cluster.laptop.shell("ann"), "10000 14999 15000"), "15000");
}
