//! Applies a caller's rights to the commands of its framework.

use super::{
    Rights, RightsError,
    launches::{self, Launcher},
    operations,
};
use crate::driver::CallError;
use headroom_allocator_core::{
    accept::AcceptActions,
    command::{Caller, Command},
};
use headroom_authorization::Denied;
use headroom_server::store::ObjectId;
use tokio::task::spawn_blocking;

impl Rights {
    /// Prepares a command of the framework `caller`. What it may not launch carries the reason, and
    /// ends as TASK_ERROR.
    pub async fn restrict(
        &self,
        caller: Caller,
        mut command: Command,
    ) -> Result<Command, RightsError> {
        if let Command::UpdateFramework { info, .. } = &mut command {
            self.sign(info);
        }
        if self.are_all() {
            return Ok(command);
        }
        self.check_session(caller)?;
        match &mut command {
            Command::UpdateFramework { info, .. } => {
                self.complete(&mut info.user);
                self.check_framework(info).await?;
            }
            Command::Accept { actions, .. } => {
                let known = self.settings.driver.peek(move |machine, _| {
                    let info = &machine.state().frameworks.get(&caller.framework)?.info;
                    Some((info.user.clone(), info.roles.clone()))
                });
                // The core refuses an unknown framework.
                let Some((user, roles)) = known.await? else { return Ok(command) };
                *actions = self.restrict_launches(&user, &roles, std::mem::take(actions)).await?;
                launches::check_files(actions, |uri| self.check_file(uri));
            }
            _ => {}
        }
        Ok(command)
    }

    /// To know the URI of a file in the store is no right to it.
    pub fn check_file(&self, uri: &str) -> Result<(), Denied> {
        match ObjectId::of_uri(uri) {
            Some(Ok(id))
                if !self.are_all() && id.owner_key() != ObjectId::key_of(&self.viewer("").name) =>
            {
                Err(Denied::OthersFile(uri.to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Gives each launch that the caller may not make its reason, and confines the others if the caller's
    /// tasks are confined. `user` and `roles` are those of the framework: the caller may have lost them since
    /// it subscribed.
    pub async fn restrict_launches(
        &self,
        user: &str,
        roles: &[String],
        mut actions: AcceptActions,
    ) -> Result<AcceptActions, RightsError> {
        if self.are_all() {
            return Ok(actions);
        }
        // Without a name it is the agent's user, who needs a right of its own.
        let user = if user.is_empty() { "root" } else { user };
        let (rights, user, roles) = (self.clone(), user.to_owned(), roles.to_vec());
        let checked = spawn_blocking(move || {
            if let Some(named) = rights.principal.named() {
                operations::check(named, &actions)?;
            }
            let (principal, docker_socket) = (&rights.principal, &*rights.settings.docker_socket);
            let launcher =
                Launcher { principal, docker_socket, framework_user: &user, roles: &roles };
            launches::check(&launcher, &mut actions);
            Ok::<_, Denied>(actions)
        });
        Ok(checked.await.map_err(|_| CallError::Stopped)??)
    }
}
