//! Serves files to the node of a task that this command waits for, encrypted. The launch names the certificate that
//! this process proves.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use headroom_proto::v1::Uri;
use headroom_tls::{Authority, Key, Server, is_tls};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::own_ip::own_ip;
use super::request;
use super::{Source, Upload};

/// Time for a node to begin, to encrypt, and to ask.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of connections. Further ones wait.
const MAX_CONNECTIONS: usize = 256;
/// The pause after a connection that could not be accepted.
const RETRY: Duration = Duration::from_millis(100);

/// The server of the files. Dropping it ends the server.
#[derive(Debug)]
pub(crate) struct Uploads {
    uris: Vec<Uri>,
    server: JoinHandle<()>,
}

impl Uploads {
    /// Serves `files` to the node `node`; see [`own_ip()`].
    pub(crate) async fn serve(
        files: &[Upload],
        node: &str,
        allocator: &str,
    ) -> io::Result<Uploads> {
        let listener = TcpListener::bind((own_ip(node, allocator).await?, 0)).await?;
        headroom_server::task_access::open_to_tasks(&listener);
        // Requests without this secret get no file.
        let secret = Uuid::new_v4().simple().to_string();
        let place = listener.local_addr()?;
        let authority = Key::new().and_then(Authority::new).map_err(io::Error::other)?;
        let certificate = authority.pem().map_err(io::Error::other)?;
        let tls = Server::new(authority, None, |_| ()).map_err(io::Error::other)?;
        let uri = |(at, file): (usize, &Upload)| Uri {
            certificate: certificate.clone(),
            ..file.uri(format!("http://{place}/{secret}/{at}"))
        };
        let uris = files.iter().enumerate().map(uri).collect();
        let files = files.iter().map(|file| file.source.clone()).collect();
        let shared = Arc::new(Shared { files, secret, tls, own: place.ip() });
        let server = tokio::spawn(accept(listener, shared));
        Ok(Uploads { uris, server })
    }

    /// The addresses of the files for the task's node.
    pub(crate) fn uris(&self) -> &[Uri] {
        &self.uris
    }
}

impl Drop for Uploads {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// What all connections know.
struct Shared {
    files: Vec<Source>,
    secret: String,
    tls: Server,
    own: IpAddr,
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        let has_room = connections.len() < MAX_CONNECTIONS;
        tokio::select! {
            accepted = listener.accept(), if has_room => match accepted {
                // If a node disconnects, it asks again, or the task has failed.
                Ok((stream, _)) => _ = connections.spawn(serve(stream, Arc::clone(&shared))),
                // The node is gone, or this process has too many files open for now.
                Err(_) => sleep(RETRY).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve(stream: TcpStream, shared: Arc<Shared>) -> io::Result<()> {
    let Shared { files, secret, tls, own } = &*shared;
    // Agents before 0.3.0 don't encrypt.
    if !timeout(REQUEST_TIMEOUT, begins_with_tls(&stream)).await?? {
        return answer(stream, files, secret).await;
    }
    let accepted = timeout(REQUEST_TIMEOUT, tls.accept(stream, *own)).await??;
    answer(accepted.0, files, secret).await
}

async fn begins_with_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? == 1 && is_tls(first[0]))
}

/// Answers a request such as `GET /SECRET/N HTTP/1.1`.
async fn answer<S>(mut stream: S, files: &[Source], secret: &str) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let asked = timeout(REQUEST_TIMEOUT, request::path(&mut stream)).await??;
    let number = request::number(&asked, secret);
    let Some(source) = number.and_then(|number| files.get(number)) else {
        return stream.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n").await;
    };
    let head = |length| {
        format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n")
    };
    match source {
        Source::Text(text) => {
            stream.write_all(head(text.len() as u64).as_bytes()).await?;
            stream.write_all(text.as_bytes()).await?;
        }
        Source::File(path) => {
            let mut file = tokio::fs::File::open(path).await?;
            stream.write_all(head(file.metadata().await?.len()).as_bytes()).await?;
            tokio::io::copy(&mut file, &mut stream).await?;
        }
    }
    stream.shutdown().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use tokio::io::AsyncReadExt as _;

    #[tokio::test]
    async fn a_file_is_served_to_who_knows_where_it_is() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("data");
        fs::write(&file, "content").expect("a file");
        let input = Upload::of_input("stdin", "piped".as_bytes()).expect("stored");
        let files = [Upload::of(&file).expect("a file"), input];
        let uploads = Uploads::serve(&files, "no.such.node.invalid", "127.0.0.1:1").await;
        let uploads = uploads.expect("served");
        let whole = uploads.uris()[0].value.clone();
        let (place, path) = whole.strip_prefix("http://").unwrap().split_once('/').expect("a path");
        assert!(place.starts_with("127.0.0.1:"), "{place}");
        let ask = async |path: &str| {
            let mut stream = TcpStream::connect(place).await.expect("connected");
            let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n");
            stream.write_all(request.as_bytes()).await.expect("asked");
            let mut answer = String::new();
            let _ = stream.read_to_string(&mut answer).await;
            answer
        };
        let answer = ask(&format!("/{path}")).await;
        assert!(answer.contains("Content-Length: 7") && answer.ends_with("\r\n\r\ncontent"));
        let second = path.strip_suffix('0').expect("the first");
        assert!(ask(&format!("/{second}1")).await.ends_with("\r\n\r\npiped"));
        assert!(ask("/0").await.contains("404") && ask("/x/0").await.contains("404"));
    }
}
