//! A server outside of Headroom that each attempt reports to, over a link that the drill never cuts for a node.
//!
//! An attempt connects, and sends `JOB TASK NODE outside|sandbox`. Then it sends `TIME alive` for each step, and
//! `TIME done` at its end. The times are its own, so a witness that is short of CPU sees no overlap that did not happen.

use std::{
    io::{BufRead as _, BufReader},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

use headroom_tests::{Link, Network};

use super::observations::{Attempt, Clock};

pub(super) struct Witness {
    pub(super) address: SocketAddr,
    attempts: Arc<Mutex<Vec<Attempt>>>,
}

impl Witness {
    /// Its threads end with the test's process.
    pub(super) fn start(clock: Clock) -> Self {
        let listener =
            TcpListener::bind((Network::own_address(Link::Ensemble), 0)).expect("a port");
        let witness =
            Self { address: listener.local_addr().expect("an address"), attempts: Arc::default() };
        let attempts = Arc::clone(&witness.attempts);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let attempts = Arc::clone(&attempts);
                thread::spawn(move || follow(stream, clock, &attempts));
            }
        });
        witness
    }

    pub(super) fn attempts(&self) -> Vec<Attempt> {
        self.attempts.lock().expect("no panic").clone()
    }

    pub(super) fn has_seen(&self, is_wanted: impl Fn(&Attempt) -> bool) -> bool {
        self.attempts.lock().expect("no panic").iter().any(is_wanted)
    }
}

/// An attempt that is killed before its first step has done nothing, and leaves no trace.
fn follow(stream: TcpStream, clock: Clock, attempts: &Mutex<Vec<Attempt>>) {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    let Some(greeting) = lines.next() else { return };
    let [job, task, node, access] = greeting.split(' ').collect::<Vec<_>>()[..] else {
        panic!("the witness cannot read {greeting:?}");
    };
    let mut position = None;
    for line in lines {
        let (unix_s, event) = line.split_once(' ').expect("a time and an event");
        let time_s = unix_s.parse::<f64>().expect("a time") - clock.start_unix_s;
        let mut attempts = attempts.lock().expect("no panic");
        let position = *position.get_or_insert_with(|| {
            attempts.push(Attempt {
                job: job.to_owned(),
                task: task.parse().expect("an index"),
                node: node.to_owned(),
                can_write_outside: access == "outside",
                time_s: time_s..time_s,
                is_complete: false,
            });
            attempts.len() - 1
        });
        attempts[position].time_s.end = time_s;
        attempts[position].is_complete = event == "done";
    }
}
