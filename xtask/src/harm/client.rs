//! One connection of the load, and the latency of its requests.
//!
//! Clients are usually on other machines. Here one thread plays them all, and sometimes waits for a
//! CPU itself. That is no delay of the server. So only the time from sending a request until the
//! kernel has received the answer is measured. From these times follows when a client on a machine of
//! its own would have had each answer: it sends when a request is due and the last answer is there.
//!
//! A *local* client stands for an application on the same server. Its own waits count.

use super::{
    random::Random,
    target::{Connection, Target},
};
use anyhow::bail;
use nix::{
    cmsg_space,
    errno::Errno,
    sys::{
        socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt, sockopt::ReceiveTimestampns},
        time::TimeSpec,
    },
};
use std::{
    io::{IoSliceMut, Write as _},
    net::TcpStream,
    os::fd::AsRawFd as _,
    time::{Duration, SystemTime},
};

/// A connection with its own schedule of requests. Times count from the begin of the load.
pub(super) struct Client {
    pub(super) connection: Connection,
    random: Random,
    mean_gap_s: f64,
    pub(super) is_local: bool,
    /// When the next request is due, or the one that was sent.
    pub(super) due: Duration,
    sent: Duration,
    /// When a client that never waits for a CPU would have had the last answer.
    answered: Duration,
    /// Bytes of the answer that have arrived. None: no request is open.
    received: Option<usize>,
}

impl Client {
    pub(super) fn open(target: &Target, seed: u64, mean_gap_s: f64) -> anyhow::Result<Self> {
        let connection = Connection::open(target)?;
        connection.stream.set_nonblocking(true)?;
        setsockopt(&connection.stream, ReceiveTimestampns, &true)?;
        let (random, zero) = (Random::new(seed), Duration::ZERO);
        let mut client = Self {
            connection,
            random,
            mean_gap_s,
            is_local: false,
            due: zero,
            sent: zero,
            answered: zero,
            received: None,
        };
        client.plan();
        Ok(client)
    }

    pub(super) fn plan(&mut self) {
        self.due += Duration::from_secs_f64(self.random.gap() * self.mean_gap_s);
    }

    pub(super) fn ask(&mut self, begin: SystemTime) -> anyhow::Result<()> {
        self.sent = begin.elapsed()?;
        self.connection.stream.write_all(&self.connection.request)?;
        self.received = Some(0);
        Ok(())
    }

    /// Reads the bytes that have arrived. Returns how long the request took, if that completes the answer.
    pub(super) fn receive(&mut self, begin: SystemTime) -> anyhow::Result<Option<Duration>> {
        let Some(received) = &mut self.received else { bail!("the server closed the connection") };
        let Some((read, at)) =
            read(&self.connection.stream, &mut self.connection.answer[*received..])?
        else {
            return Ok(None);
        };
        *received += read;
        if *received < self.connection.answer.len() {
            return Ok(None);
        }
        self.received = None;
        self.connection.check_answer()?;
        if self.is_local {
            return Ok(Some(begin.elapsed()?.saturating_sub(self.due)));
        }
        let served = at.duration_since(begin)?.saturating_sub(self.sent);
        self.answered = self.due.max(self.answered) + served;
        Ok(Some(self.answered - self.due))
    }
}

/// Returns how much was read, and when the kernel had received it. None: nothing has arrived.
fn read(stream: &TcpStream, to: &mut [u8]) -> anyhow::Result<Option<(usize, SystemTime)>> {
    let (mut to, mut space) = ([IoSliceMut::new(to)], cmsg_space!(TimeSpec));
    let flags = MsgFlags::empty();
    let message = match recvmsg::<()>(stream.as_raw_fd(), &mut to, Some(&mut space), flags) {
        Err(Errno::EAGAIN) => return Ok(None),
        message => message?,
    };
    if message.bytes == 0 {
        bail!("the server closed the connection");
    }
    let at = message.cmsgs()?.find_map(|message| match message {
        ControlMessageOwned::ScmTimestampns(time) => Some(Duration::from(time)),
        _ => None,
    });
    // The kernel begins to note times some milliseconds after it was asked to.
    let at = at.map_or_else(SystemTime::now, |at| SystemTime::UNIX_EPOCH + at);
    Ok(Some((message.bytes, at)))
}
