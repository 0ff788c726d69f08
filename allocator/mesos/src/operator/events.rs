//! SUBSCRIBE: a stream that starts with the current state and continues with events.

use super::{
    MesosOperatorApi,
    framework_id::shown_id,
    responses,
    snapshot::{AgentView, FrameworkView, Snapshot, TaskView},
    states::wire_status,
    writes::refused,
};
use crate::{http::Format, master::Master, stream_abort::AbortableStream};
use axum::{
    body::{Body, Bytes},
    http::{StatusCode, header},
    response::{IntoResponse as _, Response},
};
use headroom_allocator_api::user_share::Slot;
use headroom_allocator_core::machine::State;
use headroom_allocator_service::{
    convert::{
        event::{HEARTBEAT, heartbeats},
        refusal::refuse,
    },
    driver::{ClusterEvent, Driver},
    state::history::History,
};
use headroom_proto::mesos::{
    recordio,
    v1::{
        FrameworkInfo,
        master::{Event, event, event::Type},
    },
};
use headroom_types::ids::{AgentId, FrameworkId, TaskHandle};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};
use thiserror::Error;
use tokio::{
    sync::{
        broadcast::{Receiver, error::RecvError},
        mpsc::{self, error::TrySendError},
    },
    time::timeout,
};
use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};
use tracing::{debug, warn};

/// How long a subscriber may take to make room for an event.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of queued events for a subscriber. One more ends the stream.
pub(super) const MAX_QUEUED_EVENTS: usize = 1_024;
/// Maximum number of events to process in one batch.
const MAX_BATCH: usize = 1_024;

/// Why a stream ended.
#[derive(Debug, Error)]
enum StreamEnd {
    #[error("the client left more than {MAX_QUEUED_EVENTS} events unread")]
    TooSlow,
    #[error("the client disconnected")]
    Disconnected,
    #[error("the allocator is stopping")]
    Stopping,
}

/// Handles SUBSCRIBE.
pub(super) async fn subscribe(
    api: &MesosOperatorApi,
    format: Format,
    master: Master,
) -> Result<Response, Box<Response>> {
    let user = api.1.as_ref().map(|rights| rights.viewer("").name).unwrap_or_default();
    let is_operator = api.1.as_ref().is_some_and(|rights| rights.check_operator().is_ok());
    let slot = api.0.subscribers.take((), user, is_operator).map_err(|error| {
        let why = format!("the maximum number of subscribers is reached: {error}");
        refuse(StatusCode::SERVICE_UNAVAILABLE, why)
    })?;
    // Subscribes to events before copying the state. An event in between may be sent twice, but
    // none is lost.
    let events = api.0.driver.cluster_events();
    let encoding_lock = api.encoding_lock().await;
    let view = api.0.driver.view().await.map_err(|error| refused(&error))?;
    let (records, queue) = mpsc::channel(MAX_QUEUED_EVENTS);
    let driver = api.0.driver.clone();
    let first = tokio::task::spawn_blocking(move || {
        let snapshot = Snapshot::of(&view);
        let announced = Announced::of(&snapshot);
        let stream = EventStream { driver, master, format, announced, records };
        stream.subscribed(&snapshot)?;
        drop(encoding_lock);
        Ok::<_, StreamEnd>(stream)
    });
    let unavailable = |why| refuse(StatusCode::SERVICE_UNAVAILABLE, why);
    let first = first.await.map_err(|error| unavailable(error.to_string()))?;
    let mut stream = first.map_err(|ended| unavailable(ended.to_string()))?;
    tokio::spawn(async move {
        let ended = stream.watch(events, slot).await;
        match ended {
            StreamEnd::TooSlow => warn!("closed the event stream of an operator: {ended}"),
            StreamEnd::Disconnected | StreamEnd::Stopping => {
                debug!("closed an event stream: {ended}")
            }
        }
    });
    let headers = [(header::CONTENT_TYPE, format.media_type())];
    Ok((headers, body(queue)).into_response())
}

/// The records, without a regular end.
fn body(queue: mpsc::Receiver<Bytes>) -> Body {
    Body::from_stream(ReceiverStream::new(queue).map(Ok).chain(AbortableStream::default()))
}

/// What the subscriber already knows.
struct Announced {
    agents: BTreeSet<AgentId>,
    frameworks: BTreeMap<FrameworkId, FrameworkInfo>,
    /// Tasks in the first event. Their launch must not be sent again.
    tasks: BTreeSet<TaskHandle>,
}

impl Announced {
    fn of(snapshot: &Snapshot) -> Self {
        let frameworks = snapshot.frameworks.iter();
        Self {
            // The others are silent, or known from the registry only: they are added when they return,
            // though the first event lists them.
            agents: snapshot.agents.iter().filter(|a| a.connected).map(|agent| agent.id).collect(),
            frameworks: frameworks
                .map(|view| (view.id, responses::framework(view).framework_info))
                .collect(),
            tasks: snapshot.tasks.iter().map(|task| task.handle).collect(),
        }
    }
}

/// Details of the objects that a batch of events refers to.
#[derive(Default)]
struct Details {
    tasks: HashMap<TaskHandle, TaskView>,
    agents: HashMap<AgentId, AgentView>,
    frameworks: HashMap<FrameworkId, FrameworkView>,
    /// The ids of the frameworks whose tasks changed.
    framework_ids: HashMap<FrameworkId, Arc<str>>,
}

impl Details {
    fn of(state: &State, history: &History, events: &[ClusterEvent]) -> Self {
        let mut details = Self::default();
        for one in events {
            match one {
                ClusterEvent::Launched(handle) => {
                    let Some(task) = TaskView::find(state, history, *handle) else { continue };
                    if let headroom_allocator_core::executor::Kind::In(executor) = task.kind
                        && let Some(executor) = TaskView::find(state, history, executor)
                    {
                        details.tasks.insert(executor.task.handle, executor);
                    }
                    details.tasks.insert(*handle, task);
                }
                ClusterEvent::AgentRegistered(id) => {
                    let agent = state.agents.get(*id).map(|a| AgentView::of(a, history));
                    details.agents.extend(agent.map(|agent| (*id, agent)));
                }
                ClusterEvent::FrameworkSubscribed(id) => {
                    let framework = state.frameworks.get(id).map(|f| FrameworkView::of(f, history));
                    details.frameworks.extend(framework.map(|framework| (*id, framework)));
                }
                ClusterEvent::Updated(id, _) => {
                    details.framework_ids.entry(*id).or_insert_with(|| shown_id(history, *id));
                }
                ClusterEvent::AgentRemoved(_) | ClusterEvent::FrameworkRemoved(_) => {}
            }
        }
        details
    }
}

/// The event stream of one subscriber.
struct EventStream {
    driver: Driver,
    master: Master,
    format: Format,
    announced: Announced,
    records: mpsc::Sender<Bytes>,
}

impl EventStream {
    fn subscribed(&self, snapshot: &Snapshot) -> Result<(), StreamEnd> {
        let subscribed = event::Subscribed {
            get_state: Some(responses::state(snapshot, &self.master)),
            heartbeat_interval_seconds: Some(HEARTBEAT.as_secs_f64()),
        };
        self.send(&Event { subscribed: Some(subscribed), ..of(Type::Subscribed) })?;
        // Clients that read by lines recognize the end of an event by the start of the next one.
        self.send(&of(Type::Heartbeat))
    }

    async fn watch(&mut self, mut events: Receiver<ClusterEvent>, _slot: Slot<()>) -> StreamEnd {
        let mut heartbeat = heartbeats();
        loop {
            let sent = tokio::select! {
                first = events.recv() => self.send_events(first, &mut events).await,
                _ = heartbeat.tick() => self.send(&of(Type::Heartbeat)),
                () = self.records.closed() => Err(StreamEnd::Disconnected),
                () = self.driver.stopped() => Err(StreamEnd::Stopping),
            };
            if let Err(ended) = sent {
                return ended;
            }
        }
    }

    /// Sends an event, together with all further ones that are queued.
    async fn send_events(
        &mut self,
        first: Result<ClusterEvent, RecvError>,
        more: &mut Receiver<ClusterEvent>,
    ) -> Result<(), StreamEnd> {
        let first = first.map_err(|error| match error {
            RecvError::Lagged(_) => StreamEnd::TooSlow,
            RecvError::Closed => StreamEnd::Stopping,
        })?;
        let mut events = vec![first];
        // If events were dropped meanwhile, the next `recv` reports it.
        while events.len() < MAX_BATCH
            && let Ok(next) = more.try_recv()
        {
            events.push(next);
        }
        let (details, events) = self
            .driver
            .query_with_history(move |machine, history, _| {
                (Details::of(machine.state(), history, &events), events)
            })
            .await
            .map_err(|_| StreamEnd::Stopping)?;
        let executors = details.tasks.iter().map(|(handle, task)| (*handle, task)).collect();
        for one in events {
            if let Some(event) = self.event(one, &details, &executors) {
                // An agent may have come back with thousands of tasks.
                let _ = timeout(TIMEOUT, self.records.reserve()).await;
                self.send(&event)?;
            }
        }
        Ok(())
    }

    fn event(
        &mut self,
        event: ClusterEvent,
        details: &Details,
        executors: &HashMap<TaskHandle, &TaskView>,
    ) -> Option<Event> {
        match event {
            ClusterEvent::Launched(handle) => {
                if self.announced.tasks.remove(&handle) {
                    return None;
                }
                let task = responses::task(details.tasks.get(&handle)?, executors);
                let task_added = Some(event::TaskAdded { task });
                Some(Event { task_added, ..of(Type::TaskAdded) })
            }
            ClusterEvent::Updated(framework, status) => {
                let framework_id = responses::framework_id(details.framework_ids.get(&framework)?);
                let status = wire_status(&status);
                let state = status.state;
                let task_updated = Some(event::TaskUpdated { framework_id, status, state });
                Some(Event { task_updated, ..of(Type::TaskUpdated) })
            }
            ClusterEvent::AgentRegistered(id) => {
                let agent = responses::agent(details.agents.get(&id)?, &self.master);
                let is_new = self.announced.agents.insert(id);
                let agent_added = Some(event::AgentAdded { agent });
                is_new.then(|| Event { agent_added, ..of(Type::AgentAdded) })
            }
            ClusterEvent::AgentRemoved(id) => {
                self.announced.agents.remove(&id);
                let agent_removed = Some(event::AgentRemoved { agent_id: responses::agent_id(id) });
                Some(Event { agent_removed, ..of(Type::AgentRemoved) })
            }
            ClusterEvent::FrameworkSubscribed(id) => {
                let framework = responses::framework(details.frameworks.get(&id)?);
                let info = framework.framework_info.clone();
                Some(match self.announced.frameworks.insert(id, info) {
                    None => {
                        let framework_added = Some(event::FrameworkAdded { framework });
                        Event { framework_added, ..of(Type::FrameworkAdded) }
                    }
                    Some(_) => {
                        let framework_updated = Some(event::FrameworkUpdated { framework });
                        Event { framework_updated, ..of(Type::FrameworkUpdated) }
                    }
                })
            }
            ClusterEvent::FrameworkRemoved(id) => {
                let framework_info = self.announced.frameworks.remove(&id)?;
                let framework_removed = Some(event::FrameworkRemoved { framework_info });
                Some(Event { framework_removed, ..of(Type::FrameworkRemoved) })
            }
        }
    }

    fn send(&self, event: &Event) -> Result<(), StreamEnd> {
        let record = recordio::encode(&self.format.write(event));
        self.records.try_send(record.into()).map_err(|error| match error {
            TrySendError::Full(_) => StreamEnd::TooSlow,
            TrySendError::Closed(_) => StreamEnd::Disconnected,
        })
    }
}

fn of(kind: Type) -> Event {
    Event { r#type: Some(kind.into()), ..Event::default() }
}
