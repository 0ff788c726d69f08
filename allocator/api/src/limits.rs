//! The gRPC service for the limits of users and roles: `headroom.v1.Limits`. The core enforces them.

use headroom_allocator_core::{
    command::Command,
    limits::{Limit, LimitScope},
    machine::State,
    quota::{self, UNLIMITED},
};
use headroom_allocator_service::{
    access::rights::Rights,
    convert::{
        Wrong,
        amounts::{amounts_out, limit_out},
        millis,
        scheduler::ROLE_RULE,
        wrong,
    },
    driver::{CallError, Driver},
};
use headroom_proto::v1::{self, limit_scope::Scope, limits_server::Limits};
use headroom_server::log::AUDIT;
use headroom_types::role_names::is_role_name;
use std::time::Duration;
use tonic::{Request, Response, Status};
use tracing::info;

#[derive(Clone, Debug)]
pub struct LimitService {
    pub driver: Driver,
}

impl LimitService {
    /// Reads and replaces a limit in one decision, so that two operators do not undo each other's changes. If `change`
    /// returns `None`, nothing changes.
    async fn change(
        &self,
        scope: LimitScope,
        change: impl FnOnce(Option<Limit>) -> Option<Limit> + Send + 'static,
    ) -> Result<Response<v1::LimitRecord>, Status> {
        let changed_scope = scope.clone();
        let changed = self.driver.change_jobs(move |_, core| {
            let scope = changed_scope;
            let Some(limit) = change(core.machine.state().limits.get(&scope)) else {
                return Ok(None);
            };
            let stored = (limit != Limit::default()).then_some(limit);
            core.decide(Command::SetLimit(scope.clone(), stored))?;
            Ok(Some(record_out(core.machine.state(), scope, limit)))
        });
        let record = changed
            .await?
            .ok_or_else(|| Status::not_found(format!("no limit is set for {scope}")))?;
        info!(target: AUDIT, %scope, values = ?record.values, "an operator changed a limit");
        Ok(Response::new(record))
    }
}

#[tonic::async_trait]
impl Limits for LimitService {
    async fn set_limit(
        &self,
        request: Request<v1::SetLimitRequest>,
    ) -> Result<Response<v1::LimitRecord>, Status> {
        let v1::SetLimitRequest { scope, values } = request.into_inner();
        let named = limit_in(values.unwrap_or_default())?;
        self.change(scope_in(scope)?, move |before| Some(named.or(before.unwrap_or_default())))
            .await
    }

    async fn remove_limit(
        &self,
        request: Request<v1::RemoveLimitRequest>,
    ) -> Result<Response<v1::LimitRecord>, Status> {
        let v1::RemoveLimitRequest { scope, resources, max_time, max_jobs } = request.into_inner();
        let removes_all = !(resources || max_time || max_jobs);
        let remove = move |before: Option<Limit>| {
            let before = before?;
            if removes_all {
                return Some(Limit::default());
            }
            Some(Limit {
                resources: if resources { UNLIMITED } else { before.resources },
                max_time: if max_time { None } else { before.max_time },
                max_jobs: if max_jobs { None } else { before.max_jobs },
            })
        };
        self.change(scope_in(scope)?, remove).await
    }

    async fn list_limits(
        &self,
        request: Request<v1::ListLimitsRequest>,
    ) -> Result<Response<v1::ListLimitsResponse>, Status> {
        let rights = Rights::of(&request)?;
        let view = self.driver.view().await?;
        let listed = tokio::task::spawn_blocking(move || {
            let visible = view.state.limits.iter().filter(|(scope, _)| match scope {
                LimitScope::User(name) => rights.may_see_user(name),
                LimitScope::Role(_) | LimitScope::EachUser => true,
            });
            visible.map(|(scope, limit)| record_out(&view.state, scope, limit)).collect()
        });
        let limits = listed.await.map_err(|_| CallError::Stopped)?;
        Ok(Response::new(v1::ListLimitsResponse { limits }))
    }
}

fn scope_in(scope: Option<v1::LimitScope>) -> Result<LimitScope, Wrong> {
    match scope.and_then(|scope| scope.scope) {
        // That is how `grant` and `revoke` name a user of the allocator's machine.
        Some(Scope::User(name)) => {
            Ok(LimitScope::User(name.strip_prefix("user:").unwrap_or(&name).to_owned()))
        }
        Some(Scope::Role(name)) if is_role_name(&name) => Ok(LimitScope::Role(name)),
        Some(Scope::Role(_)) => Err(wrong("scope.role", ROLE_RULE)),
        Some(Scope::EachUser(true)) => Ok(LimitScope::EachUser),
        Some(Scope::EachUser(false)) | None => {
            Err(wrong("scope", "names no user or role, and not each user"))
        }
    }
}

fn limit_in(values: v1::LimitValues) -> Result<Limit, Wrong> {
    let resources = quota::limit(values.resources.unwrap_or_default().amounts());
    let limit = Limit {
        resources: resources.map_err(|problem| wrong("values.resources", problem))?,
        max_time: values.max_time_ms.map(Duration::from_millis),
        max_jobs: values.max_jobs.map(|count| count as usize),
    };
    if limit == Limit::default() {
        return Err(wrong("values", "names nothing to limit"));
    }
    Ok(limit)
}

fn record_out(state: &State, scope: LimitScope, limit: Limit) -> v1::LimitRecord {
    let (held, jobs) = state.limit_usage(&scope);
    let scope = match scope {
        LimitScope::User(name) => Scope::User(name),
        LimitScope::Role(name) => Scope::Role(name),
        LimitScope::EachUser => Scope::EachUser(true),
    };
    let values = v1::LimitValues {
        resources: limit_out(limit.resources),
        max_time_ms: limit.max_time.map(millis),
        max_jobs: limit.max_jobs.map(|count| count as u32),
    };
    v1::LimitRecord {
        scope: Some(v1::LimitScope { scope: Some(scope) }),
        values: Some(values),
        held: Some(amounts_out(held)),
        jobs: jobs as u32,
    }
}
