//! What a container writes, carried into the sandbox.

use std::io::Write as _;
use std::time::Duration;

use bollard::container::LogOutput;
use headroom_agent_runtime::outputs::Outputs;
use headroom_linux::log_line;
use tokio::task::JoinHandle;
use tokio::time::{sleep_until, timeout};
use tokio_stream::StreamExt as _;

use super::daemon::OutputStream;

/// After a container's end, how long to wait for output that does not come.
const TIMEOUT: Duration = Duration::from_secs(10);
/// In the task's stderr, where its owner looks for missing lines.
const GAP: &[u8] = b"headroom: Docker has restarted; output from that time may be missing here\n";

/// Copies one attachment to its end.
pub(super) struct Copy(JoinHandle<()>);

impl Copy {
    /// Starts to copy. A full disk loses output, as it does for a process, and nothing else.
    pub(super) fn start(mut stream: OutputStream, outputs: &Outputs) -> Copy {
        let Outputs { stdout, stderr } = outputs.clone();
        Copy(tokio::spawn(async move {
            while let Some(Ok(piece)) = stream.next().await {
                let written = match &piece {
                    LogOutput::StdErr { message } => (&stderr).write_all(message),
                    other => (&stdout).write_all(other.as_ref()),
                };
                if let Err(error) = written {
                    log_line!("output is lost: {error}");
                }
                if let Some(resumes) = stdout.paused_until().max(stderr.paused_until()) {
                    sleep_until(resumes.into()).await;
                }
            }
        }))
    }

    /// Goes on with another attachment after Docker was away. Docker keeps no output (see `body`), so nobody
    /// can read again what was written meanwhile.
    pub(super) fn go_on(&mut self, again: Copy, outputs: &Outputs) {
        *self = again;
        let _ = (&outputs.stderr).write_all(GAP);
    }

    /// Whether the attachment has ended.
    pub(super) fn is_over(&self) -> bool {
        self.0.is_finished()
    }

    /// Does not wait for the rest.
    pub(super) fn abandon(self) {
        self.0.abort();
    }

    /// Waits for the rest; not for ever.
    pub(super) async fn finish(mut self) {
        if timeout(TIMEOUT, &mut self.0).await.is_err() {
            log_line!("the rest of the output did not come within {} s", TIMEOUT.as_secs());
            self.0.abort();
        }
    }
}
