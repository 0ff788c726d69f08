//! `headroom.v1.Secrets`.

use headroom_allocator_core::{access::AccessChange, command::Command};
use headroom_allocator_service::{
    access::{listeners::Socket, now_s, rights::Rights},
    driver::Driver,
    jobs::secrets::seal,
};
use headroom_proto::v1::{self, secrets_server::Secrets};
use headroom_server::log::AUDIT;
use headroom_types::secrets::{BadSecret, SealedSecret, SecretId, check_name, check_value};
use std::sync::Arc;
use tonic::{Request, Response, Status};
use tracing::info;

#[derive(Debug)]
pub struct SecretService {
    pub driver: Driver,
    pub socket: Arc<Socket>,
}

/// The caller, as [`SecretId`] names it.
async fn owner(rights: &Rights, login: &str) -> Result<String, Status> {
    rights.check_runs_tasks().await?;
    if let Some(scope) = rights.principal.scope() {
        return Err(Status::permission_denied(format!(
            "job {} cannot list or change secrets; do that where you are signed in",
            scope.job
        )));
    }
    let viewer = rights.viewer(login);
    Ok(SecretId::owner_of(&viewer.proved, &viewer.name))
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` has it by value")]
fn invalid(error: BadSecret) -> Status {
    Status::invalid_argument(error.to_string())
}

impl SecretService {
    async fn change(&self, id: SecretId, secret: Option<SealedSecret>) -> Result<(), Status> {
        self.driver.call(Command::Access(AccessChange::Secret(id, secret))).await?;
        Ok(())
    }
}

#[tonic::async_trait]
impl Secrets for SecretService {
    async fn set_secret(
        &self,
        request: Request<v1::SetSecretRequest>,
    ) -> Result<Response<v1::SetSecretResponse>, Status> {
        let rights = Rights::of(&request)?;
        let v1::SetSecretRequest { name, value, login } = request.into_inner();
        let id = SecretId { owner: owner(&rights, &login).await?, name: name.clone() };
        check_name(&name).map_err(invalid)?;
        let value = check_value(&value).map_err(invalid)?;
        let sealed = seal(self.socket.tls.authority().cluster(), &id, value, now_s());
        let sealed = sealed.map_err(|error| Status::internal(error.to_string()))?;
        self.change(id, Some(sealed)).await?;
        info!(target: AUDIT, name, "somebody stored a secret");
        Ok(Response::new(v1::SetSecretResponse {}))
    }

    async fn list_secrets(
        &self,
        request: Request<v1::ListSecretsRequest>,
    ) -> Result<Response<v1::ListSecretsResponse>, Status> {
        let owner = owner(&Rights::of(&request)?, &request.get_ref().login).await?;
        let access = self.driver.access();
        let secrets = access.secrets_of(&owner).map(|(id, secret)| v1::StoredSecret {
            name: id.name.clone(),
            since_unix_s: secret.since_s,
        });
        Ok(Response::new(v1::ListSecretsResponse { secrets: secrets.collect() }))
    }

    async fn delete_secret(
        &self,
        request: Request<v1::DeleteSecretRequest>,
    ) -> Result<Response<v1::DeleteSecretResponse>, Status> {
        let rights = Rights::of(&request)?;
        let v1::DeleteSecretRequest { name, login } = request.into_inner();
        let id = SecretId { owner: owner(&rights, &login).await?, name: name.clone() };
        check_name(&name).map_err(invalid)?;
        if !self.driver.access().secrets.contains_key(&id) {
            return Err(Status::not_found(format!(
                "you have no secret {name}; `headroom secret list` lists yours"
            )));
        }
        self.change(id, None).await?;
        info!(target: AUDIT, name, "somebody deleted a secret");
        Ok(Response::new(v1::DeleteSecretResponse {}))
    }
}
