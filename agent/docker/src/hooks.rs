//! Commands that run in a container once it has started.

use std::io::Write as _;
use std::time::Duration;

use bollard::models::ExecConfig;
use headroom_agent_runtime::outputs::Output;
use headroom_proto::v1::DockerHook;

use super::error::refused;
use super::options::text;
use super::{Daemon, DockerError};

const HOOK_TIMEOUT: Duration = Duration::from_secs(600);

impl Daemon {
    /// Runs the hooks in order, up to the first that fails. Its output goes to `stderr`.
    pub(super) async fn run_hooks(
        &self,
        container: &str,
        hooks: &[DockerHook],
        mut stderr: &Output,
    ) -> Result<(), DockerError> {
        for (number, hook) in (1..).zip(hooks) {
            let variables = hook.environment.iter().map(|(name, value)| format!("{name}={value}"));
            let command = ExecConfig {
                cmd: Some(hook.argv.clone()),
                user: text(&hook.user),
                working_dir: text(&hook.working_dir),
                privileged: Some(hook.privileged),
                env: Some(variables.collect()),
                attach_stdout: Some(true),
                attach_stderr: Some(true),
                ..ExecConfig::default()
            };
            let mut output = Vec::new();
            let why = match self.exec(container, command, &mut output, HOOK_TIMEOUT, None).await? {
                Some(0) => continue,
                Some(code) => format!("it exited with code {code}"),
                None => format!("it took more than {} s", HOOK_TIMEOUT.as_secs()),
            };
            let _ = stderr.write_all(&output);
            return Err(refused(&format!("run command {number} of `post_start`"), &why));
        }
        Ok(())
    }
}
