//! `job fetch --delete`: deletes what has arrived, in the store and on its node.

use std::{fs, io};

use headroom_proto::v1::{OutputResult, ResultState, TaskAttempt, TaskRecord, exec_start::Action};

use super::{Transfer, sandbox_ids};
use crate::commands::job::results::{FileCopy, ResultPath};
use crate::exec_stream::ExecStream;
use crate::failure::Failure;
use crate::{commands::cp, render::output};

pub(super) struct Arrived {
    pub(super) result: OutputResult,
    pub(super) copies: Vec<FileCopy>,
}

impl Transfer {
    /// `recorded`: all results of the attempt.
    pub(super) async fn delete(
        &self,
        task: &TaskRecord,
        attempt: &TaskAttempt,
        recorded: &[OutputResult],
        arrived: &[Arrived],
    ) -> Result<(), Failure> {
        for Arrived { result, copies } in arrived {
            for copy in copies {
                let synced =
                    fs::File::open(&copy.here).and_then(|copy| Ok(nix::unistd::syncfs(copy)?));
                synced.map_err(|source| Failure::Io { action: "cannot write it", source })?;
            }
            if self.declared.contains(&result.output)
                && let Err(status) = self
                    .client
                    .jobs()
                    .delete_result(self.request(task, attempt, &result.output))
                    .await
            {
                return Err(self
                    .client
                    .error("it has arrived, but cannot be deleted", &status)
                    .into());
            }
        }
        let Some(ids) = sandbox_ids(task, attempt) else { return Ok(()) };
        let only_on_node = recorded.iter().filter(|other| {
            matches!(other.state(), ResultState::Due | ResultState::Refused | ResultState::Lost)
                && arrived.iter().all(|it| it.result.output != other.output)
        });
        let needed: Vec<_> = only_on_node
            .filter_map(|it| ResultPath::for_task(&it.output, &self.columns, &task.cells).ok())
            .collect();
        let mut paths: Vec<_> = arrived
            .iter()
            .flat_map(|it| {
                it.copies.iter().map(|copy| (&copy.in_sandbox, it.result.file.is_some()))
            })
            .collect();
        paths.sort();
        paths.dedup_by(|(inner, _), (outer, _)| inner.starts_with(outer));
        for (path, is_stored) in paths {
            let text = path.to_string_lossy().into_owned();
            if let Some(other) = needed.iter().find(|other| other.overlaps(path)) {
                output::note(format_args!(
                    "{}: {text} stays on its node, because the result {} is only there",
                    task.task_id, other.text
                ));
                continue;
            }
            let deleted = async {
                cp::finish(
                    ExecStream::open(&self.client, ids, Action::Delete(text)).await?,
                    io::sink(),
                )
                .await
            };
            // The node of a stored result may be gone.
            deleted
                .await
                .map(drop)
                .or_else(|failure| if is_stored { Ok(()) } else { Err(failure) })?;
        }
        Ok(())
    }
}
