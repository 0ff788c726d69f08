//! Whether a member of an ensemble serves, and why not. ZooKeeper's client only says that time ran out.

use rustls::{
    CertificateError, ClientConfig, ClientConnection, StreamOwned, pki_types::ServerName,
};
use std::{
    io::{self, ErrorKind, Read, Write},
    net::{TcpStream, ToSocketAddrs as _},
    sync::Arc,
    time::Duration,
};

/// Time for each step of the conversation with a member.
const TIMEOUT: Duration = Duration::from_secs(1);
/// More than the answer has.
const MAX_ANSWER_BYTES: u64 = 4_096;

/// What a member says of itself.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// It could open a session.
    Serves,
    /// It takes connections, and does not answer.
    Silent,
    /// It can't open a session, for this reason.
    Fault(String),
}

/// Asks the member at `place` (`host:port`). `tls`: for encrypted connections. Blocks.
pub(crate) fn examine(place: &str, tls: Option<ClientConfig>) -> Finding {
    let answer = connect(place).and_then(|stream| match tls {
        None => ask(stream),
        Some(config) => {
            let host = place.rsplit_once(':').map_or(place, |(host, _)| host);
            let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
            let name = name.map_err(io::Error::other)?;
            let connection = ClientConnection::new(Arc::new(config), name);
            ask(StreamOwned::new(connection.map_err(io::Error::other)?, stream))
        }
    });
    match answer {
        Ok(answer) if answer.is_empty() => Finding::Fault(
            "closes connections at once: it has too many, or wants encrypted ones (zks://)"
                .to_owned(),
        ),
        Ok(answer) if answer.contains("not currently serving") => {
            Finding::Fault("lacks the majority of its ensemble".to_owned())
        }
        Err(error) if error.kind() == ErrorKind::WouldBlock => Finding::Silent,
        Err(error) => Finding::Fault(describe(&error)),
        Ok(_) => Finding::Serves,
    }
}

fn connect(place: &str) -> io::Result<TcpStream> {
    let unknown = || io::Error::other("has no address");
    let address = place.to_socket_addrs()?.next().ok_or_else(unknown)?;
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// The answer to ZooKeeper's command `srvr`, which needs no session.
fn ask(mut stream: impl Read + Write) -> io::Result<String> {
    stream.write_all(b"srvr")?;
    stream.flush()?;
    let mut answer = Vec::new();
    match stream.take(MAX_ANSWER_BYTES).read_to_end(&mut answer) {
        // Not all versions say goodbye.
        Err(error) if error.kind() != ErrorKind::UnexpectedEof && answer.is_empty() => Err(error),
        _ => Ok(String::from_utf8_lossy(&answer).into_owned()),
    }
}

fn describe(error: &io::Error) -> String {
    let tls = error.get_ref().and_then(|error| error.downcast_ref());
    match tls {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "has a certificate that the authority in `ca` has not signed".to_owned()
        }
        Some(tls) => format!("refuses to encrypt: {tls}"),
        None => format!("does not answer: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{net::TcpListener, thread};

    #[test]
    fn a_member_that_cannot_serve_has_a_reason() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let place = listener.local_addr().expect("an address").to_string();
        let answers = [
            "Zookeeper version: 3",
            "This ZooKeeper instance is not currently serving requests\n",
            "",
        ];
        let server = thread::spawn(move || {
            for answer in answers {
                let (mut stream, _) = listener.accept().expect("a client");
                stream.read_exact(&mut [0; 4]).expect("a command");
                stream.write_all(answer.as_bytes()).expect("sent");
            }
        });
        let found = answers.map(|_| examine(&place, None));
        server.join().expect("served");
        assert_eq!(found[0], Finding::Serves);
        let has = |found: &Finding, reason: &str| matches!(found, Finding::Fault(fault) if fault.contains(reason));
        for (found, reason) in found[1..].iter().zip(["majority", "zks://"]) {
            assert!(has(found, reason), "{found:?}");
        }
        let closed = examine(&place, None);
        assert!(has(&closed, "refused"), "{closed:?}");
    }
}
