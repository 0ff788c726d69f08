//! An ensemble that accepts encrypted connections only, and asks for certificate and password.

use std::{fs, path::Path, process::Command};

use headroom_test_support::needs;
use headroom_tests::{Daemon, Started, Workspace, ZooKeeper, free_port, program, wait_until};
use nix::sys::signal::Signal;

/// Makes an authority, and a certificate for server and client each.
const CERTIFICATES: &str = r#"
set -e
new() { openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -keyout $1.key "${@:2}"; }
for ca in ca other; do new $ca -x509 -out $ca.pem -subj /CN=$ca; done
echo subjectAltName=DNS:localhost > names
for name in server client; do
    new $name -out $name.csr -subj /CN=$name
    openssl x509 -req -in $name.csr -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile names -out $name.pem
done
cat server.pem server.key > both.pem
"#;
/// Debian's zookeeper.jar does not name the second one.
const CLASSES: &str = "/usr/share/java/zookeeper.jar:/usr/share/java/netty-codec.jar";
const USERS: &str = r#"Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required user_headroom="sesame";
};"#;

fn start_server(dir: &Path, port: u16) -> Daemon {
    let path = dir.display();
    let config = format!(
        "dataDir={path}\nsecureClientPort={port}\nadmin.enableServer=false\n\
         serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
         ssl.clientAuth=need\nssl.keyStore.location={path}/both.pem\nssl.trustStore.location={path}/ca.pem\n\
         authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
         sessionRequireClientSASLAuth=true\n"
    );
    fs::write(dir.join("zoo.cfg"), config).expect("a configuration");
    fs::write(dir.join("users"), USERS).expect("users");
    let mut java = Command::new("java");
    java.args(["-Xmx96m", "-cp", CLASSES]);
    java.arg(format!("-Djava.security.auth.login.config={path}/users"));
    java.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain").arg(dir.join("zoo.cfg"));
    Daemon::start(java, &dir.join("log"))
}

#[test]
fn an_allocator_leads_on_a_secured_ensemble() {
    needs!(OpenSsl);
    if !ZooKeeper::is_installed() {
        return;
    }
    let workspace = Workspace::new();
    let (dir, port) = (workspace.path(), free_port());
    let made = Command::new("bash").args(["-c", CERTIFICATES]).current_dir(dir).output();
    let made = made.expect("openssl");
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let _server = start_server(dir, port);
    let url = |password: &str, ca: &str| {
        format!(
            "zks://headroom:{password}@localhost:{port}/headroom?ca={dir}/{ca}.pem&cert={dir}/client.pem&key={dir}/client.key&auth=sasl",
            dir = dir.display()
        )
    };
    let start = |url: &str| {
        let mut command = program("headroom allocator");
        command.args(["--listen", "127.0.0.1:0", "--registry", url]);
        command.arg("--state-dir").arg(workspace.state());
        Started::new(command, dir)
    };
    let leader = start(&url("sesame", "ca"));
    wait_until("it leads", || leader.err().contains("epoch="));
    assert!(!leader.err().contains("sesame"), "{}", leader.err());
    leader.signal(Signal::SIGTERM);
    assert_eq!(leader.done().code, 0);

    let refused = start(&url("simsim", "ca")).done();
    assert!(refused.code == 1 && refused.err.contains("credentials"), "{refused:?}");
    let misled = start(&url("sesame", "other"));
    let reason = "a certificate that the authority in `ca` has not signed";
    wait_until("it says why", || misled.err().contains(reason));
    assert!(!misled.err().contains("epoch="), "{}", misled.err());
}
