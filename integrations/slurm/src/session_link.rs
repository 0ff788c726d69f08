//! Messages between the two ends of a session. Each arrives once and in order, over any number of connections.
//!
//! An end keeps what it has sent until the other has taken it, and sends that again on each new connection.

use prost::Message;
use std::{collections::VecDeque, marker::PhantomData};
use tokio::sync::watch;

/// An end waits while the other has not taken so much.
const WINDOW_BYTES: usize = 1 << 20;
/// More than the longest command.
const MAX_FRAME_BYTES: usize = 1 << 20;
/// What a message takes in a queue besides its content.
const OVERHEAD_BYTES: usize = 64;

/// On the wire it follows its length, in four bytes.
#[derive(Clone, PartialEq, Message)]
struct Frame {
    /// How many messages of the other end its sender has taken.
    #[prost(uint64, tag = "1")]
    taken: u64,
    /// Of `message`, counted from 0.
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(bytes = "vec", optional, tag = "3")]
    message: Option<Vec<u8>>,
    #[prost(bool, tag = "4")]
    hangs_up: bool,
    /// The command is to get SIGTERM. As a message, that could wait behind input that the command does not read.
    #[prost(bool, tag = "5")]
    terminates: bool,
}

impl Frame {
    fn to_wire(&self) -> Vec<u8> {
        [&(self.encoded_len() as u32).to_be_bytes()[..], &self.encode_to_vec()].concat()
    }
}

/// Ends the session. Any connection can carry it.
pub(crate) fn hang_up_frame() -> Vec<u8> {
    Frame { hangs_up: true, ..Frame::default() }.to_wire()
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LinkError {
    #[error("the session's other end has hung up")]
    HungUp,
    #[error("the session's other end has sent too much at once")]
    Overflow,
    #[error("the session's other end has sent what cannot be read: {0}")]
    Unreadable(#[from] prost::DecodeError),
}

#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<Vec<u8>>,
    /// The number of its first message.
    first: u64,
    bytes: usize,
}

impl Queue {
    fn end(&self) -> u64 {
        self.first + self.messages.len() as u64
    }

    const fn has_room(&self) -> bool {
        self.bytes < WINDOW_BYTES
    }

    fn push(&mut self, message: Vec<u8>) {
        self.bytes += message.len() + OVERHEAD_BYTES;
        self.messages.push_back(message);
    }

    fn pop(&mut self) -> Option<Vec<u8>> {
        let message = self.messages.pop_front()?;
        self.bytes -= message.len() + OVERHEAD_BYTES;
        self.first += 1;
        Some(message)
    }
}

/// What one connection has sent.
#[derive(Debug, Default)]
pub(crate) struct Sent {
    next: u64,
    taken: Option<u64>,
    terminates: bool,
}

#[derive(Debug, Default)]
struct End {
    outbox: Queue,
    inbox: Queue,
    terminates: bool,
    is_terminated: bool,
}

impl End {
    /// A new connection always has one, so that the other end knows that it works.
    fn next_frame(&self, sent: &mut Sent) -> Option<Vec<u8>> {
        let number = sent.next.max(self.outbox.first);
        let message = self.outbox.messages.get((number - self.outbox.first) as usize).cloned();
        let taken = self.inbox.first;
        let terminates = self.terminates;
        if message.is_none() && sent.taken == Some(taken) && sent.terminates == terminates {
            return None;
        }
        *sent =
            Sent { next: number + u64::from(message.is_some()), taken: Some(taken), terminates };
        Some(Frame { taken, number, message, terminates, hangs_up: false }.to_wire())
    }

    fn accept(&mut self, unread: &mut Vec<u8>) -> Result<(), LinkError> {
        let mut rest = &unread[..];
        while let Some((length, body)) = rest.split_first_chunk() {
            let length = u32::from_be_bytes(*length) as usize;
            if length > MAX_FRAME_BYTES {
                return Err(LinkError::Overflow);
            }
            let Some(frame) = body.get(..length) else { break };
            self.apply(Frame::decode(frame)?)?;
            rest = &body[length..];
        }
        unread.drain(..unread.len() - rest.len());
        Ok(())
    }

    fn apply(&mut self, frame: Frame) -> Result<(), LinkError> {
        if frame.hangs_up {
            return Err(LinkError::HungUp);
        }
        self.is_terminated |= frame.terminates;
        while self.outbox.first < frame.taken.min(self.outbox.end()) {
            self.outbox.pop();
        }
        if let Some(message) = frame.message
            && frame.number == self.inbox.end()
        {
            if !self.inbox.has_room() {
                return Err(LinkError::Overflow);
            }
            self.inbox.push(message);
        }
        Ok(())
    }
}

/// One end, which sends `Out` and receives `In`. Cancelling a call loses nothing.
pub(crate) struct Link<Out, In> {
    end: watch::Sender<End>,
    messages: PhantomData<(Out, In)>,
}

impl<Out: Message, In: Message + Default> Link<Out, In> {
    pub(crate) fn new() -> Self {
        Self { end: watch::Sender::default(), messages: PhantomData }
    }

    pub(crate) async fn send(&self, message: Out) {
        self.change_when(
            |end| end.outbox.has_room(),
            |end| end.outbox.push(message.encode_to_vec()),
        )
        .await;
    }

    pub(crate) async fn receive(&self) -> Result<In, LinkError> {
        let next = self.change_when(|end| !end.inbox.messages.is_empty(), |end| end.inbox.pop());
        Ok(In::decode(&next.await.flatten().unwrap_or_default()[..])?)
    }

    pub(crate) fn terminate(&self) {
        self.end.send_modify(|end| end.terminates = true);
    }

    /// Returns when the other end has called [`Self::terminate`].
    pub(crate) async fn terminated(&self) {
        let _ = self.end.subscribe().wait_for(|end| end.is_terminated).await;
    }

    /// The bytes that a connection must send next.
    pub(crate) async fn next_frame(&self, sent: &mut Sent) -> Vec<u8> {
        let mut changes = self.end.subscribe();
        loop {
            if let Some(frame) = changes.borrow_and_update().next_frame(sent) {
                return frame;
            }
            let _ = changes.changed().await;
        }
    }

    /// Takes the whole frames out of what a connection has received.
    pub(crate) fn accept(&self, unread: &mut Vec<u8>) -> Result<(), LinkError> {
        let mut accepted = Ok(());
        self.end.send_modify(|end| accepted = end.accept(unread));
        accepted
    }

    /// The runtime has one thread, so nothing comes between the two.
    async fn change_when<T>(
        &self,
        is_ready: impl FnMut(&End) -> bool,
        change: impl FnOnce(&mut End) -> T,
    ) -> Option<T> {
        let _ = self.end.subscribe().wait_for(is_ready).await;
        let mut result = None;
        self.end.send_modify(|end| result = Some(change(end)));
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// One end with the connection that leaves it.
    #[derive(Default)]
    struct Side {
        end: End,
        sent: Sent,
        in_flight: Vec<u8>,
        unread: Vec<u8>,
        written: Vec<Vec<u8>>,
        read: Vec<Vec<u8>>,
    }

    #[derive(Clone, Debug)]
    enum Step {
        Send { bytes: usize },
        Transmit,
        Deliver { bytes: usize },
        Take,
        Break,
    }

    fn step() -> impl Strategy<Value = Step> {
        let bytes = || prop_oneof![0..20_usize, 0..600_000_usize];
        prop_oneof![
            3 => bytes().prop_map(|bytes| Step::Send { bytes }),
            4 => Just(Step::Transmit),
            4 => bytes().prop_map(|bytes| Step::Deliver { bytes }),
            2 => Just(Step::Take),
            1 => Just(Step::Break),
        ]
    }

    fn apply(step: &Step, own: &mut Side, other: &mut Side) {
        match *step {
            Step::Send { bytes } if own.end.outbox.has_room() => {
                let message = vec![own.written.len() as u8; bytes];
                own.written.push(message.clone());
                own.end.outbox.push(message);
            }
            Step::Send { .. } => {}
            Step::Transmit => {
                own.in_flight.append(&mut own.end.next_frame(&mut own.sent).unwrap_or_default());
            }
            Step::Deliver { bytes } => {
                other.unread.extend(own.in_flight.drain(..bytes.min(own.in_flight.len())));
                other.end.accept(&mut other.unread).unwrap();
            }
            Step::Take => own.read.extend(own.end.inbox.pop()),
            Step::Break => {
                for side in [own, other] {
                    side.sent = Sent::default();
                    side.in_flight.clear();
                    side.unread.clear();
                }
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn each_message_arrives_once_whenever_connections_break(
            steps in prop::collection::vec((any::<bool>(), step()), 0..150),
        ) {
            let mut client = Side::default();
            let mut node = Side::default();
            for (is_of_client, step) in &steps {
                if *is_of_client {
                    apply(step, &mut client, &mut node);
                } else {
                    apply(step, &mut node, &mut client);
                }
            }
            for _ in 0..=steps.len() {
                for step in [Step::Transmit, Step::Deliver { bytes: usize::MAX }, Step::Take] {
                    apply(&step, &mut client, &mut node);
                    apply(&step, &mut node, &mut client);
                }
            }
            prop_assert!(client.written == node.read && node.written == client.read);
            prop_assert_eq!(client.end.outbox.bytes + node.end.outbox.bytes, 0);
        }
    }

    #[test]
    fn an_end_that_ignores_the_window_is_refused() {
        let frame = |number, bytes| {
            Frame { number, message: Some(vec![0; bytes]), ..Frame::default() }.to_wire()
        };
        let mut end = End::default();
        assert_eq!(end.accept(&mut frame(0, MAX_FRAME_BYTES)), Err(LinkError::Overflow));
        for number in 0..2 {
            assert_eq!(end.accept(&mut frame(number, WINDOW_BYTES / 2)), Ok(()));
        }
        assert_eq!(end.accept(&mut frame(2, 1)), Err(LinkError::Overflow));
    }
}
