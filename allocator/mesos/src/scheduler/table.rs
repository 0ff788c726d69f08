//! The support for calls, events, operations and task fields of Mesos' scheduler API.

use headroom_allocator_service::convert::mesos::support::Support::{self, But, NotYet, Yes};
use headroom_proto::mesos::v1::{offer::operation, scheduler::call};

/// Calls of frameworks.
pub(super) const CALLS: [(call::Type, Support); 17] = [
    (
        call::Type::Subscribe,
        But("at most 250 roles; an invalid framework gets ERROR as its first event"),
    ),
    (call::Type::Teardown, Yes),
    (
        call::Type::Accept,
        But(
            "operations first, all or none; 202 when the agent has stored the launches, or after 5 steps",
        ),
    ),
    (call::Type::Decline, Yes),
    (call::Type::AcceptInverseOffers, Yes),
    (call::Type::DeclineInverseOffers, Yes),
    (call::Type::Revive, Yes),
    (call::Type::Kill, Yes),
    (call::Type::Shutdown, Yes),
    (call::Type::Acknowledge, Yes),
    (call::Type::AcknowledgeOperationStatus, Yes),
    (call::Type::Reconcile, Yes),
    (call::Type::ReconcileOperations, But("operations of before a restart are unknown")),
    (call::Type::Message, Yes),
    (call::Type::Request, But("taken and ignored, as in Mesos")),
    (call::Type::Suppress, Yes),
    (call::Type::UpdateFramework, Yes),
];

/// Operations in an ACCEPT. An unsupported one fails the whole call.
pub(super) const OPERATIONS: [(operation::Type, Support); 10] = [
    (operation::Type::Launch, Yes),
    (operation::Type::LaunchGroup, Yes),
    (operation::Type::Reserve, But("without `source`: unreserve first")),
    (operation::Type::Unreserve, Yes),
    (operation::Type::Create, But("on the agent's own disk")),
    (operation::Type::Destroy, Yes),
    (operation::Type::GrowVolume, NotYet("volumes keep their size")),
    (operation::Type::ShrinkVolume, NotYet("volumes keep their size")),
    (operation::Type::CreateDisk, NotYet("there are no storage plug-ins")),
    (operation::Type::DestroyDisk, NotYet("there are no storage plug-ins")),
];

/// The reason why a call is not supported; none if it is.
pub(super) fn call_refusal(wanted: call::Type) -> Option<&'static str> {
    refusal(CALLS.iter().find(|(known, _)| *known == wanted).map(|(_, support)| *support))
}

/// The reason why an operation is not supported; none if it is.
pub(super) fn operation_refusal(wanted: operation::Type) -> Option<&'static str> {
    refusal(OPERATIONS.iter().find(|(known, _)| *known == wanted).map(|(_, support)| *support))
}

const fn refusal(support: Option<Support>) -> Option<&'static str> {
    match support {
        Some(Yes | But(_)) => None,
        Some(NotYet(why)) => Some(why),
        None => Some("it is not known"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_allocator_service::convert::mesos::operator_table;

    /// The rows of a table in docs/reference/mesos-api.md. `refused` is the entry for unsupported parts.
    fn rows<'a>(refused: &str, all: impl Iterator<Item = (&'a str, Support)>) -> String {
        use std::fmt::Write as _;
        all.fold(String::new(), |mut text, (name, support)| {
            let (answer, more) = match support {
                Yes => ("yes", ""),
                But(difference) => ("yes", difference),
                NotYet(why) => (refused, why),
            };
            let _ = writeln!(text, "| `{name}` | {answer} | {more} |");
            text
        })
    }

    #[test]
    fn the_documentation_has_the_same_tables() {
        let page = include_str!("../../../../docs/reference/mesos-api.md");
        let calls = rows("501", CALLS.iter().map(|(call, s)| (call.as_str_name(), *s)));
        let operations = rows("501", OPERATIONS.iter().map(|(one, s)| (one.as_str_name(), *s)));
        let operator_calls = operator_table::CALLS.iter().map(|(call, s)| (call.as_str_name(), *s));
        let operator_calls = rows("501", operator_calls);
        let paths = rows("501", operator_table::PATHS.iter().copied());
        for table in [calls, operations, operator_calls, paths] {
            assert!(
                page.contains(&table),
                "docs/reference/mesos-api.md lacks these rows:\n{table}"
            );
        }
    }

    #[test]
    fn all_have_their_rows() {
        for number in 1..100 {
            if let Ok(call) = call::Type::try_from(number) {
                let rows = CALLS.iter().filter(|(known, _)| *known == call).count();
                assert_eq!(rows, 1, "{}", call.as_str_name());
            }
            if let Ok(one) = operation::Type::try_from(number) {
                let rows = OPERATIONS.iter().filter(|(known, _)| *known == one).count();
                assert_eq!(rows, 1, "{}", one.as_str_name());
            }
        }
    }
}
