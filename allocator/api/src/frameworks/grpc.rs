//! The gRPC service for frameworks, `headroom.v1.Scheduler`.

use super::subscription::Subscription;
use crate::admission::{Admitted, admit};
use headroom_allocator_core::command::{Caller, Command};
use headroom_allocator_service::{
    access::rights::{Rights, RightsError},
    convert::{self, Wrong, event::events_out, scheduler as wire},
    driver::Driver,
};
use headroom_proto::v1::{self, CallResponse, event::Event as Kind, scheduler_server::Scheduler};
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio_stream::Stream;
use tonic::{Request, Response, Status};
use tracing::info;

/// A call of a framework names its session.
trait Call {
    fn caller(&self) -> Option<v1::Caller>;
}

macro_rules! calls {
    ($($request:ident)*) => {
        $(impl Call for v1::$request {
            fn caller(&self) -> Option<v1::Caller> {
                self.caller.clone()
            }
        })*
    };
}

calls!(RequestRequest AcceptRequest PromoteRequest DeclineRequest ReviveRequest SuppressRequest);
calls!(UpdateFrameworkRequest KillRequest AcknowledgeRequest ReconcileRequest TeardownRequest);
calls!(AnswerInverseOffersRequest);

#[derive(Clone, Debug)]
pub struct SchedulerService {
    driver: Driver,
}

impl SchedulerService {
    /// Creates the service.
    #[must_use]
    pub const fn new(driver: Driver) -> Self {
        Self { driver }
    }

    /// Carries out a call of a framework.
    async fn call<T: Call>(
        &self,
        request: Request<T>,
        command_in: impl FnOnce(T) -> Result<Command, Wrong>,
    ) -> Result<Response<CallResponse>, Status> {
        let rights = Rights::of(&request)?;
        let caller = wire::caller_in(request.get_ref().caller())?;
        rights.check_session(caller).map_err(RightsError::from)?;
        let command = command_in(request.into_inner())?;
        self.driver.call(rights.restrict(caller, command).await?).await?;
        Ok(Response::new(CallResponse {}))
    }
}

#[tonic::async_trait]
impl Scheduler for SchedulerService {
    type SubscribeStream = Events;

    async fn subscribe(
        &self,
        request: Request<v1::SubscribeRequest>,
    ) -> Result<Response<Events>, Status> {
        let rights = Rights::of(&request)?;
        let v1::SubscribeRequest { framework, suppressed_roles } = request.into_inner();
        if framework.as_ref().is_some_and(|framework| framework.job.is_some()) {
            return Err(convert::wrong("framework.job", wire::ONLY_FOR_SUBMISSIONS).into());
        }
        let Admitted { framework, info, session, .. } =
            admit(&self.driver, &rights, framework).await?;
        let name = info.name.clone();
        let (framework, feed) =
            self.driver.subscribe(framework, info, suppressed_roles, session).await?;
        info!(%framework, name, "subscribed");
        let subscription =
            Subscription::new(feed, Caller { framework, session }, self.driver.clone());
        Ok(Response::new(Events { subscription, is_over: false }))
    }

    async fn request(
        &self,
        request: Request<v1::RequestRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        self.call(request, wire::want_in).await
    }

    async fn accept(
        &self,
        request: Request<v1::AcceptRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        self.call(request, wire::accept_in).await
    }

    async fn promote(
        &self,
        request: Request<v1::PromoteRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        self.call(request, wire::promote_in).await
    }

    async fn decline(
        &self,
        request: Request<v1::DeclineRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        self.call(request, wire::decline_in).await
    }

    async fn revive(
        &self,
        request: Request<v1::ReviveRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        let command_in = |v1::ReviveRequest { caller, roles }| {
            let (caller, roles) = wire::named_in(caller, roles)?;
            Ok(Command::Revive(caller, roles))
        };
        self.call(request, command_in).await
    }

    async fn suppress(
        &self,
        request: Request<v1::SuppressRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        let command_in = |v1::SuppressRequest { caller, roles }| {
            let (caller, roles) = wire::named_in(caller, roles)?;
            Ok(Command::Suppress(caller, roles))
        };
        self.call(request, command_in).await
    }

    async fn update_framework(
        &self,
        request: Request<v1::UpdateFrameworkRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        self.call(request, wire::update_in).await
    }

    async fn kill(
        &self,
        request: Request<v1::KillRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        self.call(request, wire::kill_in).await
    }

    async fn acknowledge(
        &self,
        request: Request<v1::AcknowledgeRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        self.call(request, wire::acknowledge_in).await
    }

    async fn reconcile(
        &self,
        request: Request<v1::ReconcileRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        self.call(request, wire::reconcile_in).await
    }

    async fn answer_inverse_offers(
        &self,
        request: Request<v1::AnswerInverseOffersRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        self.call(request, convert::maintenance::answer_in).await
    }

    async fn teardown(
        &self,
        request: Request<v1::TeardownRequest>,
    ) -> Result<Response<CallResponse>, Status> {
        let caller = wire::caller_in(request.get_ref().caller())?;
        self.call(request, |_| Ok(Command::Unregister(caller))).await
    }
}

/// The stream of events to one framework. It ends with the reason, if there is one.
#[derive(Debug)]
pub struct Events {
    subscription: Subscription<v1::Event>,
    is_over: bool,
}

impl Stream for Events {
    type Item = Result<v1::Event, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        let framework = self.subscription.caller.framework;
        let heartbeat = || v1::Event { event: Some(Kind::Heartbeat(v1::Heartbeat {})) };
        let convert = |event| events_out(framework, event);
        let next = ready!(self.subscription.poll_next(context, convert, heartbeat));
        self.is_over = next.is_err();
        Poll::Ready(next.map_or_else(
            |ended| headroom_allocator_service::driver::status::ended(ended).map(Err),
            |event| Some(Ok(event)),
        ))
    }
}
