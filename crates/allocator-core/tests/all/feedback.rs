//! Tests of operation statuses, which the core repeats until the framework acknowledges them.

use crate::support::{Cluster, hello, info};
use headroom_allocator_core::{
    accept::AcceptActions,
    command::Command,
    effect::{Effect, FrameworkEvent},
    feedback::{FEEDBACK_RETRY, MAX_UNACKNOWLEDGED, OperationId, OperationState, OperationStatus},
};
use headroom_types::{
    ids::AgentId,
    reservation::{Operation, Reservation, Tag},
    resources::Amounts,
};
use std::{sync::Arc, time::Duration};

fn cluster() -> Cluster {
    Cluster::of(hello(), info("web"))
}

fn statuses(effects: Vec<Effect>) -> Vec<OperationStatus> {
    let reported = effects.into_iter().filter_map(|effect| match effect {
        Effect::Framework(_, FrameworkEvent::Operation(status)) => Some(status),
        _ => None,
    });
    reported.collect()
}

impl Cluster {
    /// Accepts the only offer with one small reservation for each operation id.
    fn reserve(
        &mut self,
        ids: &[&str],
        other_role: Option<&str>,
    ) -> Result<Vec<OperationStatus>, String> {
        self.apply(Command::Revive(self.caller, vec![]));
        let offer = self.machine.state().offers.iter().next().unwrap().made.offer;
        let part =
            (Tag::of(Reservation::dynamic(other_role.unwrap_or("web"))), Amounts::of(1, 0).into());
        let operations =
            ids.iter().map(|_| Operation::Reserve([part.clone()].into_iter().collect()));
        let operations = operations.collect();
        let operation = |id: &&str| OperationId { id: (*id).to_owned(), payload: Arc::default() };
        let operation_ids = ids.iter().map(operation).collect();
        let goes_on = other_role.is_some();
        let actions =
            AcceptActions { operations, operation_ids, goes_on, ..AcceptActions::default() };
        let done = self.try_apply(Command::Accept {
            caller: self.caller,
            offers: vec![offer],
            actions,
            refusal: Duration::ZERO,
        });
        done.map(statuses).map_err(|refusal| refusal.to_string())
    }
}

#[test]
fn an_operation_status_is_repeated_until_it_is_acknowledged() {
    let mut cluster = cluster();
    let told = cluster.reserve(&["a"], None).unwrap();
    let [status] = &told[..] else { panic!("{told:?}") };
    assert_eq!((status.id.as_str(), status.state), ("a", OperationState::Finished));
    assert_eq!(status.agent, Some(cluster.agent));
    let uuid = status.uuid.unwrap();
    assert!(statuses(cluster.apply(Command::Wake)).is_empty());
    cluster.now = cluster.now + FEEDBACK_RETRY;
    assert_eq!(statuses(cluster.apply(Command::Wake)), told, "again");
    let reconcile = Command::ReconcileOperations(cluster.caller, vec![]);
    let answers = statuses(cluster.apply(reconcile));
    assert_eq!((answers.len(), answers[0].uuid), (1, None), "answers are not acknowledged");
    let again = cluster.reserve(&["a"], None).unwrap_err();
    assert!(again.contains("in use already"), "{again}");
    cluster.apply(Command::AcknowledgeOperation {
        caller: cluster.caller,
        operation: "a".into(),
        uuid: [0; 16],
    });
    cluster.now = cluster.now + FEEDBACK_RETRY;
    assert_eq!(statuses(cluster.apply(Command::Wake)).len(), 1, "another uuid says nothing");
    cluster.apply(Command::AcknowledgeOperation {
        caller: cluster.caller,
        operation: "a".into(),
        uuid,
    });
    cluster.now = cluster.now + FEEDBACK_RETRY;
    assert!(statuses(cluster.apply(Command::Wake)).is_empty());
    assert_ne!(cluster.reserve(&["a"], None).unwrap()[0].uuid, Some(uuid));
}

#[test]
fn the_status_of_a_failed_operation_is_sent_once() {
    let mut cluster = cluster();
    let reported = cluster.reserve(&["a", "b"], Some("db")).unwrap();
    let of = |status: &OperationStatus| (status.state, status.uuid, status.message.clone());
    let why =
        "on an offer a framework can reserve only for the role that was offered it, not for db";
    let error = (OperationState::Error, None, why.to_owned());
    assert_eq!(reported.iter().map(of).collect::<Vec<_>>(), [error.clone(), error]);
    cluster.now = cluster.now + FEEDBACK_RETRY;
    assert!(statuses(cluster.apply(Command::Wake)).is_empty());
    let nobody = AgentId::from_number(99);
    cluster.apply(Command::MarkGone(cluster.agent));
    let named = [("x", Some(cluster.agent)), ("y", Some(nobody)), ("z", None)];
    let named = named.map(|(id, agent)| (id.to_owned(), agent)).to_vec();
    let answers = statuses(cluster.apply(Command::ReconcileOperations(cluster.caller, named)));
    let states: Vec<_> = answers.iter().map(|status| status.state).collect();
    use OperationState::{GoneByOperator, Unknown};
    assert_eq!(states, [GoneByOperator, Unknown, Unknown]);
}

#[test]
fn beyond_the_bound_an_operation_status_is_sent_once() {
    let mut cluster = cluster();
    let ids: Vec<_> = (0..MAX_UNACKNOWLEDGED).map(|n| n.to_string()).collect();
    let ids: Vec<_> = ids.iter().map(String::as_str).collect();
    assert!(cluster.reserve(&ids, None).unwrap().iter().all(|status| status.uuid.is_some()));
    assert_eq!(cluster.reserve(&["more"], None).unwrap()[0].uuid, None);
}
