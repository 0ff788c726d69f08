//! What strangers can say to a server before they are known: the headers that prove somebody, and the
//! lines of an MPI program.
#![no_main]

#[allow(dead_code)]
#[path = "../../../integrations/mpi/src/pmi/key_value_store.rs"]
mod board;
#[path = "../../../allocator/service/src/access/rights/credentials.rs"]
mod presented;

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use libfuzzer_sys::fuzz_target;
use std::{
    pin::pin,
    task::{Context, Poll, Waker},
};

fuzz_target!(|bytes: &[u8]| {
    let Some((kind, bytes)) = bytes.split_first() else { return };
    match kind % 3 {
        0 => present(header::AUTHORIZATION, bytes),
        1 => present(header::COOKIE, bytes),
        _ => play(bytes),
    }
});

fn present(name: HeaderName, value: &[u8]) {
    let Ok(value) = HeaderValue::from_bytes(value) else { return };
    if let Some(presented) = presented::presented(&HeaderMap::from_iter([(name, value)])) {
        assert!(presented.name.is_none_or(|name| !name.contains(':')));
    }
}

/// Each line of a task gets one answer, but for the first one.
fn play(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    let board = board::KeyValueStore::new("gang".to_owned(), 1);
    for line in text.lines() {
        let Some(Some(answer)) = at_once(board.answer(line, 0)) else { return };
        assert!(!answer.contains('\n') || answer.starts_with("cmd=initack"), "{answer}");
    }
}

/// `None`: it waits for somebody else.
fn at_once<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}
