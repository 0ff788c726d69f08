//! Sends files of this machine to a task. This process serves them, and the task's node fetches
//! them before the task starts, encrypted. The launch names the certificate that this process proves.

mod own_ip;
mod request;

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::net::IpAddr;
use std::os::fd::IntoRawFd as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use headroom_proto::{jobs::MAX_INPUT_BYTES, v1::Uri};
use headroom_trust::{Authority, Key, Server, is_tls};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::folder;
use crate::amount;
pub(crate) use own_ip::own_ip;

/// Time for a node to begin, to encrypt, and to ask.
const PATIENCE: Duration = Duration::from_secs(5);
/// Maximum number of connections. Further ones wait.
const MAX_CONNECTIONS: usize = 256;
/// The pause after a connection that could not be accepted.
const RETRY: Duration = Duration::from_millis(100);
const MAY_EXECUTE: u32 = 0o111;
/// The permissions that a file keeps; special bits stay here.
const PERMISSIONS: u32 = 0o777;
/// The permissions of a file that exists nowhere yet.
const READABLE: u32 = 0o644;

/// A file to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Upload {
    source: Source,
    /// The path in the task's sandbox.
    name: String,
    /// Its permissions.
    mode: u32,
    /// It is an archive, which the task finds unpacked.
    is_packed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    /// A path on this machine.
    File(PathBuf),
    Text(String),
}

impl Upload {
    /// A file that exists nowhere yet.
    pub(crate) fn of_text(name: &str, text: String) -> Upload {
        Upload { source: Source::Text(text), name: name.into(), mode: READABLE, is_packed: false }
    }

    /// All that `input` has, as the file `name`.
    pub(crate) fn of_input(name: &str, mut input: impl io::Read) -> io::Result<Upload> {
        Upload::written(name, |file| io::copy(&mut input, file).map(drop))
    }

    /// A folder, without what its `.gitignore` files name.
    pub(super) fn of_folder(path: &Path) -> io::Result<Upload> {
        let packed = Upload::written(folder::ARCHIVE, |file| folder::pack(path, file))?;
        Ok(Upload { is_packed: true, ..packed })
    }

    /// A file that exists as long as this process.
    fn written(name: &str, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<Upload> {
        let path = std::env::temp_dir().join(format!("headroom-{}", Uuid::new_v4().simple()));
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        // Without its name, the file ends with this process, however that ends.
        fs::remove_file(&path)?;
        write(&mut file)?;
        let path = format!("/proc/self/fd/{}", file.into_raw_fd());
        Upload::named(Path::new(&path), name.into())
    }

    /// A file as `--upload` names it: `FILE` or `FILE:NAME`.
    pub(crate) fn of_flag(flag: &Path) -> io::Result<Upload> {
        let renamed = flag.to_str().filter(|_| !flag.exists()).and_then(|it| it.rsplit_once(':'));
        let Some((file, name)) = renamed else { return Upload::of(flag) };
        let is_below = |step| matches!(step, Component::Normal(_));
        if name.is_empty() || !Path::new(name).components().all(is_below) {
            let problem = format!("{name:?} is no path inside of the task's sandbox");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
        }
        Upload::named(Path::new(file), name.to_owned())
    }

    /// A file with its name on this machine, without its directory.
    pub(crate) fn of(path: &Path) -> io::Result<Upload> {
        let name = path.file_name().ok_or(io::ErrorKind::IsADirectory)?;
        Upload::named(path, name.to_string_lossy().into_owned())
    }

    /// The program of a command with a relative path, and the command's first argument in the
    /// sandbox.
    pub(crate) fn of_command(word: &str) -> Option<(Upload, String)> {
        let path = Path::new(word);
        if !word.contains('/') || path.is_absolute() {
            return None;
        }
        let is_below = |step| matches!(step, Component::Normal(_) | Component::CurDir);
        let upload = if path.components().all(is_below) {
            let steps = path.components().filter(|step| *step != Component::CurDir);
            Upload::named(path, steps.collect::<PathBuf>().to_string_lossy().into_owned())
        } else {
            Upload::of(path)
        };
        let upload = upload.ok()?;
        let word = format!("./{}", upload.name);
        Some((upload, word))
    }

    /// Whether the task finds the file at this path, relative to its sandbox.
    pub(super) fn is_at(&self, path: &str) -> bool {
        let whole = |path: &str| -> PathBuf {
            Path::new(path).components().filter(|step| *step != Component::CurDir).collect()
        };
        whole(path) == whole(&self.name)
    }

    /// How a task gets it from `value`.
    pub(super) fn uri(&self, value: String) -> Uri {
        Uri {
            value,
            extract: Some(self.is_packed),
            executable: self.mode & MAY_EXECUTE != 0,
            output_file: self.name.clone(),
            mode: Some(self.mode),
            // Its address is a secret, and no news.
            quiet: true,
            ..Uri::default()
        }
    }

    pub(super) fn open(&self) -> io::Result<File> {
        match &self.source {
            Source::File(path) => File::open(path),
            Source::Text(text) => Upload::of_input(&self.name, text.as_bytes())?.open(),
        }
    }

    fn named(path: &Path, name: String) -> io::Result<Upload> {
        let found = fs::metadata(path)?;
        if !found.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "it is no file"));
        }
        let mode = found.permissions().mode() & PERMISSIONS;
        let source = Source::File(std::path::absolute(path)?);
        Ok(Upload { source, name, mode, is_packed: false })
    }
}

/// Refuses what is too large for the allocator to store.
pub(super) fn check_storable(bytes: u64) -> io::Result<()> {
    if bytes <= MAX_INPUT_BYTES {
        return Ok(());
    }
    let [size, most] = [bytes, MAX_INPUT_BYTES].map(|it| amount::memory((it >> 20) as f64));
    Err(io::Error::other(format!(
        "it has {size}, and a queued job can take {most}; leave files out with .gitignore, or use --uri"
    )))
}

/// Each file once. `taken`: a name that the command itself needs in the sandbox.
pub(super) fn distinct(
    uploads: Vec<Upload>,
    taken: Option<&'static str>,
) -> Result<Vec<Upload>, String> {
    let mut sent: Vec<Upload> = Vec::new();
    for upload in uploads {
        let name = &upload.name;
        let again = |other: &str| {
            format!(
                "{upload} and {other} are both {name:?} in the sandbox; write FILE:NAME for one"
            )
        };
        if taken == Some(name.as_str()) {
            return Err(again("the standard input"));
        }
        match sent.iter().find(|other| other.name == *name) {
            Some(same) if *same == upload => {}
            Some(other) => return Err(again(&other.to_string())),
            None => sent.push(upload),
        }
    }
    Ok(sent)
}

impl fmt::Display for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            _ if self.is_packed => f.write_str("the folder"),
            Source::File(path) => write!(f, "{}", path.display()),
            Source::Text(_) => f.write_str(&self.name),
        }
    }
}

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
        headroom_daemon::task_access::open_to_tasks(&listener);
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
    if !timeout(PATIENCE, begins_with_tls(&stream)).await?? {
        return answer(stream, files, secret).await;
    }
    let accepted = timeout(PATIENCE, tls.accept(stream, *own)).await??;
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
    let asked = timeout(PATIENCE, request::path(&mut stream)).await??;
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
    use tokio::io::AsyncReadExt as _;

    #[test]
    fn a_command_s_program_keeps_its_way_where_that_is_below() {
        let dir = tempfile::tempdir_in(".").expect("a directory");
        let here = Path::new(dir.path().file_name().expect("a name")).display().to_string();
        let file = dir.path().join("serve");
        fs::write(&file, "").expect("a file");
        let found = |word: &str| Upload::of_command(word).map(|(upload, word)| (upload.name, word));
        let (name, word) = (format!("{here}/serve"), format!("./{here}/serve"));
        assert_eq!(found(&word), Some((name, word.clone())));
        let around = format!("{here}/../{here}/serve");
        assert_eq!(found(&around), Some(("serve".into(), "./serve".into())));
        for none in ["serve", "/bin/sh", "./no-such", &format!("./{here}")] {
            assert_eq!(found(none), None, "{none}");
        }
        let upload = Upload::of(&file).expect("a file");
        assert_eq!((upload.mode & MAY_EXECUTE, upload.name.as_str()), (0, "serve"));
        fs::set_permissions(&file, fs::Permissions::from_mode(0o750)).expect("executable");
        assert_eq!(Upload::of(&file).expect("a file").mode, 0o750);
    }

    #[test]
    fn two_files_of_one_name_are_refused_until_one_is_renamed() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = |name: &str| {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
            fs::write(&path, "").expect("a file");
            path
        };
        let [one, other, odd] = ["a/conf", "b/conf", "a:b"].map(file);
        let of = |path: &Path| Upload::of_flag(path).expect("a file");
        let fault = distinct(vec![of(&one), of(&other)], None).expect_err("one name");
        assert!(fault.contains("a/conf") && fault.contains("b/conf"), "{fault}");
        let renamed = of(Path::new(&format!("{}:etc/conf", other.display())));
        assert_eq!(renamed.name, "etc/conf");
        let sent = distinct(vec![of(&one), renamed, of(&one)], None).expect("two names");
        assert_eq!(sent.len(), 2);
        assert_eq!(of(&odd).name, "a:b", "a colon can be part of a name");
        let outside = format!("{}:../conf", one.display());
        assert!(Upload::of_flag(Path::new(&outside)).is_err());
        assert!(distinct(sent, Some("conf")).is_err());
    }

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
