//! Mesos' v1 scheduler API, `POST /api/v1/scheduler`. docs/reference/mesos-api.md lists the supported calls.

mod call;
mod check;
mod command;
mod container;
mod event;
mod framework;
mod group;
mod sessions;
pub(crate) mod status;
mod stream;
mod table;
mod task;

use crate::http::{Format, NO_TYPE, read, wanted};
use crate::{master::Master, paths};
use axum::{
    Router,
    body::{Body, Bytes},
    extract::{DefaultBodyLimit, Extension, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
    routing::post,
};
use call::{InvalidCall, commands_in};
use event::EventEncoder;
use framework::framework_in;
use headroom_allocator_api::{
    agents::Directory,
    frameworks::{MAX_CALL_BYTES, subscription::Subscription},
};
use headroom_allocator_core::{
    command::Caller,
    machine::{Refusal, Reply},
};
use headroom_allocator_service::{
    access::rights::{Rights, RightsError},
    convert::{mesos::traits::Traits, refusal::refuse},
    driver::{CallError, Driver},
};
use headroom_authorization::Denied;
use headroom_proto::mesos::v1::{
    self,
    scheduler::{Call, call::Type},
};
use headroom_types::ids::FrameworkId;
use sessions::{STREAM_ID, Sessions, Stream, WRONG_STREAM};
use std::{
    convert::Infallible,
    net::{Ipv4Addr, SocketAddr},
};
use stream::{Records, record};
use tonic::transport::server::TcpConnectInfo;
use tracing::{info, warn};
use uuid::Uuid;

const UNKNOWN: &str = "Framework cannot be found";

/// The HTTP service for frameworks.
#[derive(Clone, Debug)]
pub struct MesosSchedulerApi {
    driver: Driver,
    directory: Directory,
    sessions: Sessions,
    epoch: u32,
    hostname: String,
}

impl MesosSchedulerApi {
    /// Creates the service. Clients get `hostname` as the name of the master's machine.
    #[must_use]
    pub fn new(driver: Driver, directory: Directory, epoch: u32, hostname: String) -> Self {
        Self { driver, directory, sessions: Sessions::default(), epoch, hostname }
    }

    pub fn routes(self) -> Router {
        let router = paths::at(Router::new(), "/api/v1/scheduler", &post(scheduler));
        router.layer(DefaultBodyLimit::max(MAX_CALL_BYTES)).with_state(self)
    }

    fn master(&self, connection: Option<&TcpConnectInfo>) -> Master {
        let local = connection.and_then(TcpConnectInfo::local_addr);
        Master {
            epoch: self.epoch,
            address: local.unwrap_or(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))),
            hostname: self.hostname.clone(),
            directory: self.directory.clone(),
        }
    }

    /// Answers a SUBSCRIBE call with a stream of events. If the framework's description is invalid, the
    /// only event is an error.
    async fn subscribe(
        &self,
        headers: &HeaderMap,
        call: Call,
        connection: Option<&TcpConnectInfo>,
        rights: &Rights,
    ) -> Result<Response, Box<Response>> {
        if headers.contains_key(STREAM_ID) {
            let why = "Subscribe calls should not include the 'Mesos-Stream-Id' header";
            return Err(refuse(StatusCode::BAD_REQUEST, why));
        }
        let format = wanted(headers)?;
        let missing = || refuse(StatusCode::BAD_REQUEST, "Expecting 'subscribe' to be present");
        let mut subscribe = call.subscribe.ok_or_else(missing)?;
        if let Err(other) = complete(rights, &mut subscribe.framework_info) {
            return Ok(turned_away(format, &other));
        }
        let info = &subscribe.framework_info;
        let (given, own) = (id_of(call.framework_id.as_ref()), id_of(info.id.as_ref()));
        if given != own {
            let why = "'framework_id' differs from 'subscribe.framework_info.id'";
            return Err(refuse(StatusCode::BAD_REQUEST, why));
        }
        let known = framework_in(info, subscribe.offer_constraints.as_ref());
        let mut core_info = match known {
            Ok(info) => info,
            Err(problem) => return Ok(turned_away(format, &problem)),
        };
        // An id that the framework chose itself is in `core_info`.
        let id = own.and_then(|id| id.parse::<FrameworkId>().ok());
        let own = own.map(str::to_owned);
        let stream_id = Uuid::new_v4();
        let session = match rights.subscribe(&self.driver, id, &mut core_info).await {
            Ok(session) => session,
            Err(RightsError::Denied(denied)) => {
                return Ok(turned_away(format, &denied.to_string()));
            }
            Err(RightsError::Call(error)) => return Err(unavailable(&error)),
        };
        let suppressed = subscribe.suppressed_roles.clone();
        let subscribed = self.driver.subscribe(id, core_info, suppressed, session).await;
        let (framework, feed) = match subscribed {
            Ok(subscribed) => subscribed,
            Err(CallError::Refused(Refusal::UnknownFramework(_))) => {
                return Ok(turned_away(format, "Framework has been removed"));
            }
            Err(CallError::Refused(refusal)) => {
                return Ok(turned_away(format, &refusal.to_string()));
            }
            Err(error) => return Err(unavailable(&error)),
        };
        info!(%framework, name = info.name, "subscribed by the Mesos API");
        let stream = Stream { id: stream_id, caller: Caller { framework, session } };
        let encoder = EventEncoder {
            master: self.master(connection),
            framework_id: own.unwrap_or_else(|| framework.to_string()),
            traits: self.sessions.enter(stream, Traits::of(info)),
        };
        let subscription = Subscription::new(feed, stream.caller, self.driver.clone());
        let sessions = self.sessions.clone();
        let records = Records { subscription, end: None, format, encoder, stream, sessions };
        let headers = [
            (header::CONTENT_TYPE.as_str(), format.media_type().to_owned()),
            (STREAM_ID, stream_id.to_string()),
        ];
        Ok((headers, Body::from_stream(records)).into_response())
    }

    /// Who calls. An open stream with one of our ids says so without a look into the core.
    async fn caller(&self, id: &str, headers: &HeaderMap) -> Result<Caller, Box<Response>> {
        if let Some(caller) = id.parse().ok().and_then(|id| self.sessions.caller(id, headers).ok())
        {
            return Ok(caller);
        }
        let unknown = || refuse(StatusCode::BAD_REQUEST, UNKNOWN);
        let id = id.to_owned();
        let known = self.driver.peek(move |machine, _| machine.state().frameworks.find(&id));
        let framework = known.await.map_err(|error| unavailable(&error))?.ok_or_else(unknown)?;
        self.sessions.caller(framework, headers)
    }

    /// Answers any other call: status 202 if it is accepted, else the reason.
    async fn call(
        &self,
        headers: &HeaderMap,
        mut call: Call,
        rights: &Rights,
    ) -> Result<Response, Box<Response>> {
        if let Some(update) = &mut call.update_framework {
            complete(rights, &mut update.framework_info)
                .map_err(|other| refuse(StatusCode::FORBIDDEN, other))?;
        }
        let Some(id) = id_of(call.framework_id.as_ref()) else {
            return Err(refuse(StatusCode::BAD_REQUEST, "Expecting 'framework_id' to be present"));
        };
        let caller = self.caller(id, headers).await?;
        let denied = |denied: Denied| refuse(StatusCode::FORBIDDEN, denied.to_string());
        rights.check_session(caller).map_err(denied)?;
        let update = call.update_framework.as_ref();
        let update = update.map(|update| Traits::of(&update.framework_info));
        let is_update = call.r#type() == Type::UpdateFramework;
        let commands = commands_in(caller, call).map_err(|fault| match fault {
            InvalidCall::Wrong(why) => refuse(StatusCode::BAD_REQUEST, why),
            InvalidCall::Unsupported(why) => refuse(StatusCode::NOT_IMPLEMENTED, why),
        })?;
        for command in commands {
            let command = rights.restrict(caller, command).await;
            let denied = |error: RightsError| refuse(StatusCode::FORBIDDEN, error.to_string());
            let reply = self.driver.call(command.map_err(denied)?).await;
            if let Reply::LeftOut(why) = reply.map_err(|error| refused(&error))? {
                warn!("dropped the operations of a call: {why}");
            }
        }
        if let Some(traits) = update.filter(|_| is_update) {
            self.sessions.update(caller, traits);
        }
        let code = if is_update { StatusCode::OK } else { StatusCode::ACCEPTED };
        Ok(code.into_response())
    }
}

/// Fills in what the caller has proved. As in Mesos, a framework can't name another principal.
fn complete(rights: &Rights, info: &mut v1::FrameworkInfo) -> Result<(), String> {
    rights.complete(&mut info.user);
    // A framework with several roles has to know them, because it names them in its calls.
    let is_multi_role = info
        .capabilities
        .iter()
        .any(|it| it.r#type() == v1::framework_info::capability::Type::MultiRole);
    if !is_multi_role
        && info.role() == "*"
        && let Some(role) = rights.only_role()
    {
        info.role = Some(role.to_owned());
    }
    let proved = rights.proved_name();
    match info.principal.as_deref() {
        Some(claimed) if !proved.is_empty() && claimed != proved => Err(format!(
            "the framework names principal {claimed:?}, but its secret is that of {proved:?}; name the same"
        )),
        None if !proved.is_empty() => {
            info.principal = Some(proved.to_owned());
            Ok(())
        }
        _ => Ok(()),
    }
}

fn id_of(id: Option<&v1::FrameworkId>) -> Option<&str> {
    id.map(|id| id.value.as_str()).filter(|id| !id.is_empty())
}

fn unavailable(error: &CallError) -> Box<Response> {
    refuse(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

fn refused(error: &CallError) -> Box<Response> {
    match error {
        CallError::Refused(Refusal::WrongSession(_)) => {
            refuse(StatusCode::BAD_REQUEST, WRONG_STREAM)
        }
        CallError::Refused(Refusal::UnknownFramework(_)) => {
            refuse(StatusCode::BAD_REQUEST, UNKNOWN)
        }
        CallError::Refused(_) => refuse(StatusCode::BAD_REQUEST, error.to_string()),
        CallError::NotDurable(_) | CallError::Unreadable(_) | CallError::Stopped => {
            unavailable(error)
        }
    }
}

/// A stream with an error as its only event.
fn turned_away(format: Format, why: &str) -> Response {
    info!("refused a framework: {why}");
    let headers = [
        (header::CONTENT_TYPE.as_str(), format.media_type().to_owned()),
        (STREAM_ID, Uuid::new_v4().to_string()),
    ];
    let only = record(format, &event::error(why));
    let records = tokio_stream::once(Ok::<_, Infallible>(only));
    (headers, Body::from_stream(records)).into_response()
}

async fn scheduler(
    State(api): State<MesosSchedulerApi>,
    connection: Option<Extension<TcpConnectInfo>>,
    Extension(rights): Extension<Rights>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let connection = connection.map(|Extension(connection)| connection);
    let answer = match read::<Call>(&headers, &body) {
        Err(refusal) => Err(refusal),
        Ok(call) => match call.r#type() {
            Type::Unknown => Err(refuse(StatusCode::NOT_IMPLEMENTED, NO_TYPE)),
            Type::Subscribe => api.subscribe(&headers, call, connection.as_ref(), &rights).await,
            _ => api.call(&headers, call, &rights).await,
        },
    };
    answer.unwrap_or_else(|refusal| *refusal)
}
