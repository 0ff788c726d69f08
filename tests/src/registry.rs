//! An image registry that requires a login (Debian's package docker-registry).

use headroom_test_support::needs;
use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::{Workspace, daemon::Daemon, ports::free_port, wait::wait_until};

pub(crate) const USER: &str = "someone";
/// The user name and the password `p~s?w>rd~~??>>`, in base64. The credentials that Docker gets
/// with this password contain characters in which the standard and the URL-safe alphabet differ.
pub(crate) const AUTH: &str = "c29tZW9uZTpwfnM/dz5yZH5+Pz8+Pg==";
/// The bcrypt hash of the password.
pub(crate) const HASH: &str = "$2b$05$abcdefghijklmnopqrstuuVqVmfhKHn9eqKqcQhkhjOprAMbSQ3Ui";

/// A running registry. Dropping it ends the process.
#[derive(Debug)]
pub struct Registry {
    _daemon: Daemon,
    workspace: Workspace,
    address: String,
}

impl Registry {
    /// Starts a registry. Returns none, and prints the reason, if the program is not installed.
    ///
    /// # Panics
    /// The program ends by itself.
    #[must_use]
    pub fn start() -> Option<Self> {
        needs!(DockerRegistry);
        headroom_harness::namespaces::leave_host_network();
        let workspace = Workspace::new();
        let address = format!("127.0.0.1:{}", free_port());
        let users = workspace.write("users", &format!("{USER}:{HASH}\n"));
        let config = format!(
            "version: 0.1\nstorage: {{filesystem: {{rootdirectory: {:?}}}}}\n\
             http: {{addr: {address:?}}}\n\
             auth: {{htpasswd: {{realm: test, path: {users:?}}}}}\n",
            workspace.path().join("images"),
        );
        let mut command = Command::new("docker-registry");
        command.arg("serve").arg(workspace.write("registry.yml", &config)).stdin(Stdio::null());
        let mut daemon = Daemon::start(command, &workspace.path().join("registry.log"));
        wait_until("the registry answers", || {
            assert!(!daemon.has_ended(), "docker-registry ended: {}", daemon.log());
            std::net::TcpStream::connect(&address).is_ok()
        });
        Some(Self { _daemon: daemon, workspace, address })
    }

    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// A credentials file for this registry, as `docker login` writes it.
    #[must_use]
    pub fn credentials(&self) -> String {
        format!(r#"{{"auths": {{{:?}: {{"auth": {AUTH:?}}}}}}}"#, self.address)
    }

    /// A directory for `docker --config` that contains the credentials file.
    #[must_use]
    pub fn config(&self) -> PathBuf {
        let file = self.workspace.write("config.json", &self.credentials());
        file.parent().map(Path::to_owned).unwrap_or_default()
    }
}
