//! The user that tasks run as if nobody chooses one.

use headroom_proto::v1::GetDefaultUserRequest;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::retry::Retries;

/// A task runs as the user of this command, not as the agent's.
pub(crate) fn current_user() -> String {
    let uid = nix::unistd::geteuid();
    let user = nix::unistd::User::from_uid(uid).ok().flatten();
    user.map_or_else(|| uid.to_string(), |user| user.name)
}

/// The user of this command. For a person or token without the right to that user, the first one that was
/// granted.
pub(crate) async fn default_user(client: &Client) -> Result<String, Failure> {
    let login = current_user();
    if client.address().trust().is_none() {
        return Ok(login);
    }
    let ask = || async {
        let request = GetDefaultUserRequest { login: login.clone() };
        match client.operator().get_default_user(request).await {
            Ok(answer) => Ok(answer.into_inner().user),
            Err(status) => Err(client.failure("cannot choose a user", &status, Subject::Nothing)),
        }
    };
    Retries::default().call(ask).await
}
