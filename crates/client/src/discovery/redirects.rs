//! Follows redirects until an allocator names itself.
//!
//! Standbys may still name a leader that has died or hangs. So the leader itself is asked too. In a closed
//! cluster only those count that prove its key, so nobody else leads a member astray.

use crate::discovery::{ensemble::NoSession, stream::Stream, url::EnsembleUrl};
use headroom_tls::Trust;
use http_body_util::Empty;
use hyper::{Request, body::Bytes, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use std::{io, time::Duration};
use thiserror::Error;
use tokio::{net::TcpStream, task::JoinSet, time::timeout};

/// Time for one allocator to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// A name may lead to the address of a standby, and that to the leader, which names itself.
const MAX_REDIRECTS: usize = 4;

/// No leader was found.
#[derive(Debug, Error)]
pub enum NoLeader {
    /// An allocator does not answer.
    #[error("the allocator at {address} does not answer: {source}")]
    Silent {
        /// `host:port`
        address: String,
        /// Why.
        source: io::Error,
    },
    /// A standby answers, and the leader that it names does not.
    #[error(
        "the standby at {standby} names {leader} as the leader, which this machine cannot reach: {cause}"
    )]
    LeaderUnreachable {
        /// `host:port`
        standby: String,
        /// `host:port`
        leader: String,
        /// It is not the source: people need the whole message.
        cause: io::Error,
    },
    /// It answers, and does not prove the cluster's key.
    #[error(
        "{address} does not prove the cluster's key, so it gets nothing ({fault}); if the cluster is a new one, \
         join again with a new `headroom invite`"
    )]
    Unproven {
        /// `host:port`
        address: String,
        /// What the handshake said. It is not the source: people need the whole message.
        fault: io::Error,
    },
    /// It answers, and is no leader.
    #[error("the allocator at {address} is a standby, and knows no leader")]
    Standby {
        /// `host:port`
        address: String,
    },
    /// No allocator is in the ensemble's list.
    #[error("no allocator leads at {0}")]
    Vacant(EnsembleUrl),
    /// The ensemble can't be asked.
    #[error("{url}: {source}")]
    Ensemble {
        /// Where.
        url: EnsembleUrl,
        /// Why.
        source: NoSession,
    },
}

/// The leader that the first of these allocators to find one names. All are asked at once.
pub(crate) async fn first_of(
    places: Vec<String>,
    trust: Option<&Trust>,
) -> Result<String, NoLeader> {
    let ask = |place| {
        let trust = trust.cloned();
        async move { follow(place, trust.as_ref()).await }
    };
    let mut asked: JoinSet<_> = places.into_iter().map(ask).collect();
    let mut last = None;
    while let Some(Ok(answer)) = asked.join_next().await {
        match answer {
            Ok(leader) => return Ok(leader),
            // An allocator with another key is the reason that somebody can mend.
            Err(_) if matches!(last, Some(NoLeader::Unproven { .. })) => {}
            Err(NoLeader::Silent { .. }) if last.is_some() => {}
            Err(error) => last = Some(error),
        }
    }
    let none = || NoLeader::Standby { address: String::new() };
    Err(last.unwrap_or_else(none))
}

/// The leader that the allocator at `place` names. Standbys may be on the way to it.
pub(crate) async fn follow(mut place: String, trust: Option<&Trust>) -> Result<String, NoLeader> {
    let mut standby = None;
    for _ in 0..MAX_REDIRECTS {
        let silent = |source| NoLeader::Silent { address: place.clone(), source };
        let answer = timeout(ANSWER_TIMEOUT, ask(&place, trust)).await;
        let answer = answer.unwrap_or_else(|_| Err(silent(io::ErrorKind::TimedOut.into())));
        let answer = answer.map_err(|error| match (error, standby.take()) {
            (NoLeader::Silent { address, source }, Some(standby)) => {
                NoLeader::LeaderUnreachable { standby, leader: address, cause: source }
            }
            (error, _) => error,
        });
        match answer? {
            Some(leader) if leader == place => return Ok(leader),
            Some(leader) => standby = Some(std::mem::replace(&mut place, leader)),
            None => break,
        }
    }
    Err(NoLeader::Standby { address: place })
}

/// Connects to `place`, which must prove the key if there is one to trust.
pub(crate) async fn connect(
    place: &str,
    trust: Option<&Trust>,
) -> Result<Box<dyn Stream>, NoLeader> {
    let silent = |source| NoLeader::Silent { address: place.to_owned(), source };
    let stream = TcpStream::connect(place).await.map_err(silent)?;
    stream.set_nodelay(true).map_err(silent)?;
    let Some(trust) = trust else { return Ok(Box::new(stream)) };
    let unproven = |fault| NoLeader::Unproven { address: place.to_owned(), fault };
    Ok(Box::new(trust.connect(stream).await.map_err(unproven)?))
}

/// Whom the allocator at `place` redirects to.
async fn ask(place: &str, trust: Option<&Trust>) -> Result<Option<String>, NoLeader> {
    let stream = connect(place, trust).await?;
    let asked = redirect(place, stream).await;
    asked.map_err(|source| NoLeader::Silent { address: place.to_owned(), source })
}

async fn redirect(place: &str, stream: Box<dyn Stream>) -> io::Result<Option<String>> {
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let request = Request::get("/redirect").header(header::HOST, place);
    let request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
    // Ends with `sender`.
    tokio::spawn(connection);
    let response = sender.send_request(request).await.map_err(io::Error::other)?;
    let location = response.headers().get(header::LOCATION).and_then(|place| place.to_str().ok());
    Ok(location.and_then(|place| place.strip_prefix("//")).map(str::to_owned))
}
