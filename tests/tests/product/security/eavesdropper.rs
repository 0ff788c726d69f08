//! Who reads all packets between the two machines.

use super::{callers::Answer, world::World};
use headroom_tests::{Daemon, Started, program, wait_until};
use std::{fs, process::Command};

/// Writes all packets that pass between the machines (the device is that of `Network`).
const SNIFF: &str = "import socket, sys\n\
    wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.ntohs(3))\n\
    wire.bind(('agents', 0))\n\
    print('listens', flush=True)\n\
    with open(sys.argv[1], 'wb', 0) as file:\n    while True: file.write(wire.recv(1 << 16))";
/// In the file that somebody sends along, and in the task's output.
const WORDS: &str = "these-words-are-nobodys-business";

/// A framework of the other machine sends a file along, and gets it back as output.
pub(crate) fn listens(world: &World) -> Answer {
    let (packets, file) = (world.path("packets"), world.path("data"));
    fs::write(&file, WORDS).expect("written");
    let mut sniff = Command::new("python3");
    sniff.args(["-c", SNIFF]).arg(&packets);
    let log = world.path("sniff.log");
    let sniffing = Daemon::start(sniff, &log);
    wait_until("the network is heard", || sniffing.log().contains("listens"));
    let mut command = program("headroom");
    command.args([
        "--address",
        world.cluster.address(),
        "run",
        "--role",
        "eng",
        "--user",
        "nobody",
    ]);
    command.args(["--memory", "64MiB", "--upload"]).arg(&file).args(["--", "cat", "data"]);
    command
        .env("HEADROOM_CREDENTIAL", world.path("spark"))
        .env("HEADROOM_CA", world.path("ca.pem"));
    let done = world.elsewhere(|| Started::new(command, world.cluster.workspace.path()).done());
    assert_eq!((done.code, done.out.as_str()), (0, WORDS), "{done:?}");
    sniffing.kill();
    let heard = fs::read(&packets).expect("packets");
    assert!(heard.len() > 10 * WORDS.len(), "{} bytes were heard", heard.len());
    let is_refused = !heard.windows(WORDS.len()).any(|part| part == WORDS.as_bytes());
    Answer { is_refused, said: "all of it is encrypted".to_owned() }
}
