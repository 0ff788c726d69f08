//! The result of the last `headroom lending trial`, in a file of the state directory.

use super::OperatorService;
use headroom_allocator_service::{
    convert::at_most,
    state::{history::now_ms, state_file},
};
use headroom_proto::{json, v1::Trial};
use headroom_server::log::AUDIT;
use prost::Message as _;
use serde_json::Value;
use tokio::task::spawn_blocking;
use tonic::Status;
use tracing::info;

const FILE: &str = "last-trial.json";
const MAX_TRIAL_BYTES: usize = 256 << 10;

impl OperatorService {
    pub(super) async fn store_trial(&self, trial: Trial) -> Result<(), Status> {
        at_most("trial", trial.encoded_len(), MAX_TRIAL_BYTES)?;
        let trial = Trial { finished_ms: now_ms(), ..trial };
        let json = json::to_value(&trial, true).map_err(|it| Status::internal(it.to_string()))?;
        state_file::write(&self.state_dir.join(FILE), &json)
            .await
            .map_err(Status::resource_exhausted)?;
        info!(target: AUDIT, node = ?trial.hostname, "an operator recorded a trial");
        Ok(())
    }

    /// A [`Trial`] as JSON.
    pub async fn last_trial(&self) -> Option<Value> {
        let path = self.state_dir.join(FILE);
        spawn_blocking(move || state_file::read(&path)).await.ok().flatten()
    }
}
