//! The receiver of a webhook.

use crate::Json;
use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
    time::SystemTime,
};

#[derive(Debug)]
struct State {
    status: u16,
    bodies: Vec<(SystemTime, Json)>,
    refusals: usize,
}

#[derive(Debug)]
pub struct Receiver {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Receiver {
    #[must_use]
    pub fn start() -> Self {
        Self::at(0)
    }

    #[must_use]
    pub fn at(port: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("a port");
        let state = Arc::new(Mutex::new(State { status: 200, bodies: Vec::new(), refusals: 0 }));
        let (address, weak) = (listener.local_addr().expect("an address"), Arc::downgrade(&state));
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let Some(state) = weak.upgrade() else { return };
                // The allocator may have been killed.
                let _ = answer(stream, &state);
            }
        });
        Self { address, state }
    }

    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/hook", self.address)
    }

    pub fn answer_with(&self, status: u16) {
        self.state.lock().expect("no panic").status = status;
    }

    /// Of the requests that it has accepted.
    #[must_use]
    pub fn bodies(&self) -> Vec<Json> {
        self.state.lock().expect("no panic").bodies.iter().map(|(_, body)| body.clone()).collect()
    }

    /// How many requests it has refused.
    #[must_use]
    pub fn refusals(&self) -> usize {
        self.state.lock().expect("no panic").refusals
    }

    #[must_use]
    pub fn arrivals(&self) -> Vec<SystemTime> {
        self.state.lock().expect("no panic").bodies.iter().map(|(time, _)| *time).collect()
    }
}

fn answer(stream: TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let length = head
        .filter_map(|it| it.to_lowercase().strip_prefix("content-length: ")?.parse::<usize>().ok());
    let mut body = vec![0; length.sum()];
    reader.read_exact(&mut body)?;
    let (body, mut state) = (serde_json::from_slice(&body)?, state.lock().expect("no panic"));
    let status = state.status;
    state.bodies.extend((status == 200).then_some((SystemTime::now(), body)));
    state.refusals += usize::from(status != 200);
    let answer =
        format!("HTTP/1.1 {status} Test\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    reader.get_mut().write_all(answer.as_bytes())
}
