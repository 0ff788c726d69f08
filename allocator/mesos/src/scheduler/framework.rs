//! Converts and validates the description of a Mesos framework.

use headroom_allocator_core::{
    capability::Capabilities,
    command::FrameworkInfo,
    constraint::{Constraint, Constraints, Predicate, Selector},
    minimum::Minimum,
    pattern::Pattern,
};
use headroom_allocator_service::convert::{
    MAX_NAME_BYTES, mesos::traits::can, plain, scheduler::ROLE_RULE, task::task_name,
};
use headroom_proto::mesos::v1::{
    self, OfferFilters,
    framework_info::capability::Type as Capability,
    scheduler::{
        AttributeConstraint, OfferConstraints,
        attribute_constraint::{
            predicate::Predicate as WirePredicate,
            selector::{PseudoattributeType, Selector as WireSelector},
        },
        offer_constraints::RoleConstraints,
    },
};
use headroom_types::{
    ids::FrameworkId,
    kind::{KINDS, ResourceKind},
    resources::Amounts,
    role_names::is_role_name,
};
use prost::Message as _;
use std::time::Duration;

/// Converts a framework's description, or returns the message of the ERROR event.
pub(super) fn framework_in(
    info: &v1::FrameworkInfo,
    constraints: Option<&OfferConstraints>,
) -> Result<FrameworkInfo, String> {
    let roles = roles_of(info)?;
    if let Some(role) = roles.iter().find(|role| !is_role_name(role)) {
        return Err(format!("{role:?} is not a valid role name: {ROLE_RULE}"));
    }
    let plain = |field, text: &String| {
        plain(field, text.clone(), MAX_NAME_BYTES).map_err(|problem| problem.to_string())
    };
    let minimums = info.offer_filters.iter().filter_map(|(role, filters)| {
        let minimum = minimum_in(filters).transpose()?;
        Some(minimum.map(|minimum| (role.clone(), minimum)))
    });
    let all = constraints.into_iter().flat_map(|constraints| &constraints.role_constraints);
    let constraints = all.map(|(role, of)| Ok((role.clone(), constraints_in(of)?)));
    Ok(FrameworkInfo {
        person: String::new(),
        queue_priority: None,
        terms: Default::default(),
        name: shortened(&info.name),
        given_id: given_id(info)?,
        user: plain("framework_info.user", &info.user)?,
        // Whoever subscribes has to prove it (`rights`).
        principal: String::new(),
        parent_job: None,
        failover_timeout: timeout(info.failover_timeout())?,
        accepts_revocable: can(info, Capability::RevocableResources),
        only_revocable: false,
        says_wants: false,
        detached: false,
        capabilities: Capabilities {
            gpu_resources: can(info, Capability::GpuResources),
            region_aware: can(info, Capability::RegionAware),
            partition_aware: can(info, Capability::PartitionAware),
            task_killing: can(info, Capability::TaskKillingState),
            leaves_results: false,
        },
        constraints: constraints.collect::<Result<_, String>>()?,
        minimums: minimums.collect::<Result<_, String>>()?,
        payload: info.encode_to_vec(),
        is_job: false,
        hands_over: false,
        roles,
    })
}

/// A framework's name on one line, in at most [`MAX_NAME_BYTES`]. Mesos takes any name, and some
/// frameworks use their whole command line. The payload has it in full.
fn shortened(name: &str) -> String {
    let end = name.floor_char_boundary(MAX_NAME_BYTES);
    name[..end].replace(char::is_control, " ")
}

/// The id that the framework chose itself, as Spark's drivers in cluster mode do. Empty if it has none
/// or has one that the allocator assigned.
fn given_id(info: &v1::FrameworkInfo) -> Result<String, String> {
    let id = info.id.as_ref().map(|id| id.value.as_str()).unwrap_or_default();
    if id.is_empty() || id.parse::<FrameworkId>().is_ok() {
        return Ok(String::new());
    }
    task_name("framework_info.id", id.to_owned()).map_err(|problem| problem.to_string())
}

fn constraints_in(of: &RoleConstraints) -> Result<Constraints, String> {
    let groups = of.groups.iter().map(|group| {
        group.attribute_constraints.iter().map(constraint_in).collect::<Result<_, _>>()
    });
    let groups = groups.collect::<Result<Vec<_>, String>>()?;
    if groups.is_empty() {
        return Ok(Constraints::default());
    }
    Constraints::any_of(groups).map_err(|problem| problem.to_string())
}

/// The framework's roles: `roles` with the capability MULTI_ROLE, else `role`.
fn roles_of(info: &v1::FrameworkInfo) -> Result<Vec<String>, String> {
    let multi = can(info, Capability::MultiRole);
    if multi && info.role.is_some() {
        return Err("'FrameworkInfo.role' must not be set with MULTI_ROLE".to_owned());
    }
    if !multi && !info.roles.is_empty() {
        return Err("'FrameworkInfo.roles' must not be set without MULTI_ROLE".to_owned());
    }
    Ok(if multi { info.roles.clone() } else { vec![info.role().to_owned()] })
}

/// Converts the failover timeout. As in Mesos, a value that is no valid duration is refused.
fn timeout(seconds: f64) -> Result<Duration, String> {
    Duration::try_from_secs_f64(seconds)
        .map_err(|_| format!("'FrameworkInfo.failover_timeout' {seconds} is not a duration"))
}

fn minimum_in(filters: &OfferFilters) -> Result<Option<Minimum>, String> {
    let Some(minimum) = &filters.min_allocatable_resources else { return Ok(None) };
    let sets = minimum.quantities.iter().map(|set| {
        let mut units = [0.0; KINDS];
        for (name, quantity) in &set.quantities {
            let kind = ResourceKind::named(name);
            // No offer could ever include a resource that Headroom does not have.
            let kind = kind.ok_or_else(|| format!("there is no resource {name:?} here"))?;
            units[kind as usize] = quantity.value;
        }
        Amounts::from_units(units).map_err(|problem| format!("offer_filters: {problem}"))
    });
    let sets = sets.collect::<Result<Vec<_>, String>>()?;
    Minimum::any_of(sets).map(Some).map_err(|problem| problem.to_string())
}

fn constraint_in(given: &AttributeConstraint) -> Result<Constraint, String> {
    let selector = match given.selector.selector.as_ref() {
        Some(WireSelector::AttributeName(name)) => Selector::Attribute(name.clone()),
        Some(WireSelector::PseudoattributeType(kind)) => {
            match PseudoattributeType::try_from(*kind) {
                Ok(PseudoattributeType::Hostname) => Selector::Hostname,
                Ok(PseudoattributeType::Region) => Selector::Region,
                Ok(PseudoattributeType::Zone) => Selector::Zone,
                _ => return Err("an offer constraint has an unknown selector".to_owned()),
            }
        }
        None => return Err("an offer constraint has no selector".to_owned()),
    };
    let predicate = match given.predicate.predicate.as_ref() {
        Some(WirePredicate::Exists(_)) => Predicate::Exists,
        Some(WirePredicate::NotExists(_)) => Predicate::NotExists,
        Some(WirePredicate::TextEquals(text)) => Predicate::Equals(text.value.clone()),
        Some(WirePredicate::TextNotEquals(text)) => Predicate::NotEquals(text.value.clone()),
        Some(WirePredicate::TextMatches(text)) => Predicate::Matches(pattern_in(&text.regex)?),
        Some(WirePredicate::TextNotMatches(text)) => {
            Predicate::NotMatches(pattern_in(&text.regex)?)
        }
        None => return Err("an offer constraint has no predicate".to_owned()),
    };
    Ok(Constraint { selector, predicate })
}

fn pattern_in(regex: &str) -> Result<Pattern, String> {
    Pattern::new(regex.to_owned()).map_err(|problem| format!("an offer constraint: {problem}"))
}
