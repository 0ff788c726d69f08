//! Who may have shares of GPUs, and what shared GPUs leave for others.

use crate::model::{
    agents::Agent, command::Want, reply::Refusal, roles::RoleSlot, shared_gpus::SharedGpus,
    state::State,
};
use headroom_types::resources::Amounts;

impl State {
    /// What an agent's tasks hold, with the rest of each GPU that they share: nobody else can be
    /// given that for good.
    pub(crate) fn held_with_rests(&self, agent: &Agent) -> Amounts {
        let mut shared = SharedGpus::default();
        for task in agent.tasks.iter().filter_map(|handle| self.tasks.by_handle.get(handle)) {
            if let Some(gpu) = task.shared_gpu.filter(|_| !task.state.is_terminal()) {
                shared.hold(gpu, task.request.amounts.gpus_milli());
            }
        }
        let rests = shared.rests_milli().sum();
        agent.held.amounts.plus(Amounts::ZERO.with_gpus(rests))
    }

    /// Refuses requests for a part of a GPU, unless an operator lets the role share GPUs.
    pub(crate) fn check_shares(
        &self,
        role: RoleSlot,
        wants: &[Want],
        in_gang: bool,
    ) -> Result<(), Refusal> {
        let Some(want) = wants.iter().find(|want| !want.request.amounts.has_whole_gpus()) else {
            return Ok(());
        };
        let (name, role) = (&want.name, (&self.roles.get(role).name, role));
        let gpus = want.request.amounts.gpus();
        let why = if gpus > 1.0 {
            "a share is a part of one GPU; ask for whole ones, or for less than one".to_owned()
        } else if in_gang {
            "the tasks of a gang get whole ones".to_owned()
        } else if !self.roles.may_share_gpus(role.1) {
            format!(
                "role {0} gets whole ones; an operator can let it share them: `headroom role set '{0}' \
                 --gpu-shares true`",
                role.0
            )
        } else {
            return Ok(());
        };
        Err(Refusal::Invalid(format!("task {name:?} asks for {gpus} GPUs: {why}")))
    }
}
