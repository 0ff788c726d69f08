//! Why a task gets no lent resources, and when that changes.

use super::{
    MAX_AGENTS_NAMED, Why,
    held_back::{Cause, Lender, span},
    lack, sought,
};
use crate::{
    model::{
        agents::Agent, frameworks::Framework, record::KnownAgent, request::Request, state::State,
    },
    policy::overcommit::is_fresh,
};
use headroom_types::{forecast::Resource, report::NO_CGROUPS, resources::Amounts, time::Time};
use std::time::Duration;

/// What keeps a node from ever lending to a request. Of several nodes, the greatest is the nearest miss.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    NoCgroups,
    Gpus,
    Ports,
    /// The most that it lends.
    Size(Amounts),
}

/// Why one node that lends has too little for a request.
#[derive(Default)]
pub(super) struct Shortage {
    pub(super) reason: String,
    /// When all its causes will have changed. `None`: not known.
    changes_in: Option<Duration>,
    hints: Vec<String>,
}

impl Shortage {
    fn because(reason: &str) -> Self {
        Self { reason: reason.to_owned(), ..Self::default() }
    }
}

impl State {
    /// Whether the cluster has nodes, and all of them only lend. Those that are away or lost count too.
    #[must_use]
    pub fn only_lends(&self) -> bool {
        self.agents.len() + self.lost.len() > 0
            && self.agents.iter().all(|agent| agent.lends_only)
            && self.lost.values().all(|known| known.lends_only)
    }

    /// The most that a node ever lends.
    #[must_use]
    pub fn max_lent(&self, agent: &Agent) -> Amounts {
        let ceiling = crate::policy::overcommit::ceiling(agent.total.amounts, &self.settings);
        let allowed_milli = agent.report.max_lent_cpus_milli.unwrap_or(u64::MAX);
        let allowed_memory = agent.report.max_lent_memory_milli_mib.unwrap_or(u64::MAX);
        let memory = ceiling.memory_milli_mib().min(allowed_memory);
        Amounts::of(ceiling.cpus_milli().min(allowed_milli), memory)
            .with_gpus(agent.gpus_to_lend_milli())
    }

    /// What limits the CPUs that a node lends for some time, a sentence each.
    #[must_use]
    pub fn lending_notes(&self, agent: &Agent) -> Vec<String> {
        let lender = Lender { agent, resource: Resource::Cpus, settings: &self.settings };
        lender.notes().into_iter().map(|cause| cause.text).collect()
    }

    pub(super) fn lent_shortage(&self, now: Time, agent: &Agent, request: &Request) -> Shortage {
        let (wanted, free) = (request.amounts, agent.free_revocable());
        if request.needs_ports() {
            return Shortage::because(
                "it lends ports only to jobs that take nothing but lent resources",
            );
        }
        if let Some(reason) = lacks_gpus(agent, wanted) {
            return Shortage::because(reason);
        }
        if !is_fresh(agent, now, &self.settings) {
            return Shortage::because("it lends nothing until its agent reports the node's usage");
        }
        let (mut reasons, mut causes, mut hints) = (Vec::new(), Vec::<Cause>::new(), Vec::new());
        for resource in [Resource::Cpus, Resource::Memory] {
            let lender = Lender { agent, resource, settings: &self.settings };
            // A framework that does not say what it wants waits for any CPU.
            let needs = lender.part(if wanted.is_zero() { Amounts::of(1, 0) } else { wanted });
            let has = lender.part(free);
            if needs <= has {
                continue;
            }
            let found = lender.causes(needs);
            let texts: Vec<_> = found.iter().map(|cause| cause.text.as_str()).collect();
            let needed = (!wanted.is_zero()).then(|| format!(" ({} needed)", lender.text(needs)));
            let (has_text, needed) = (lender.text(has), needed.unwrap_or_default());
            reasons.push(format!("it can lend {has_text}{needed}: {}", texts.join(", and ")));
            if resource == Resource::Cpus && has > 0 {
                hints.push(FEWER_CPUS.to_owned());
            }
            causes.extend(found);
        }
        if reasons.is_empty() {
            return Shortage::because(&format!("to lend: {}", lack(request, &free.into())));
        }
        let times: Option<Vec<_>> = causes.iter().map(|cause| cause.changes_in).collect();
        hints.extend(causes.into_iter().filter_map(|cause| cause.hint));
        let changes_in = times.and_then(|times| times.into_iter().max());
        Shortage { reason: reasons.join("; "), changes_in, hints }
    }

    /// Adds what would help on the node that can lend soonest. If the framework takes only lent
    /// resources, the summary says so.
    pub(super) fn explain_lending(
        &self,
        why: &mut Why,
        now: Time,
        (framework, name): (&Framework, &str),
        request: &Request,
    ) {
        let lenders = self.agents.iter().filter(|agent| self.could_lend(agent, framework, request));
        let shortages = lenders.take(MAX_AGENTS_NAMED);
        let soonest = shortages
            .map(|agent| (&agent.node.hostname, self.lent_shortage(now, agent, request)))
            .min_by_key(|(_, shortage)| shortage.changes_in.unwrap_or(Duration::MAX));
        if framework.info.only_revocable {
            why.summary = format!("{name} waits: no node can lend {} now", sought(request));
            if let Some((host, Shortage { changes_in: Some(time), .. })) = &soonest {
                why.summary += &format!("; that may change on {host} in about {}", span(*time));
            }
        }
        why.hints.extend(soonest.into_iter().flat_map(|(_, shortage)| shortage.hints));
    }

    /// Says so if no node could run the request even when it is idle. A node that has not reported yet might.
    pub(super) fn explain_impossible(
        &self,
        why: &mut Why,
        framework: &Framework,
        name: &str,
        request: &Request,
    ) {
        if why.impossible {
            return self.mention_absent_nodes(why, name, request);
        }
        let takes = |revocable| self.seats.of(framework).any(|seat| self.accepts(seat, revocable));
        let is_allowed = |agent: &Agent| {
            self.seats
                .of(framework)
                .any(|seat| seat.barrier(agent, self.settings.domain.as_ref()).is_none())
        };
        let large = || {
            self.agents.iter().filter(|agent| request.fits_in(&agent.total) && is_allowed(agent))
        };
        let promising = || large().filter(|agent| !agent.lends_only);
        if takes(false)
            && let Some(best) = promising().find(|it| it.connected).or_else(|| promising().last())
        {
            if !best.connected {
                why.summary = format!(
                    "{name} waits for {}, which has guaranteed resources but does not answer",
                    best.node.hostname
                );
            }
            return;
        }
        if large().next().is_none() || self.agents.iter().any(|agent| agent.reported.is_none()) {
            return;
        }
        if let Some(KnownAgent { hostname, .. }) =
            self.lost.values().find(|it| takes(false) && !it.lends_only)
        {
            return why.hints.push(format!("{hostname} has guaranteed resources, but is lost; bring it back, or run `headroom gone {hostname}`"));
        }
        let obstacles: Option<Vec<_>> =
            large().map(|agent| self.never_lends(agent, request)).collect();
        let (cause, hint) = match obstacles.and_then(|all| all.into_iter().max()) {
            Some(Obstacle::NoCgroups) => (
                "no node has the cgroups that lending needs".to_owned(),
                "`headroom doctor` on a node says how to get them",
            ),
            Some(Obstacle::Ports) => (
                "it needs ports, which lent offers do not have".to_owned(),
                "run it as a job with --revocable and without --publish, or on guaranteed resources",
            ),
            Some(Obstacle::Gpus) => {
                (format!("no node lends {} GPUs", request.amounts.gpus()), LIST_GPUS)
            }
            Some(Obstacle::Size(most)) => (
                format!("it asks for {request}, and the largest node lends at most {most}"),
                "ask for less, as with `headroom job retry JOB --cpus N --memory SIZE`: a node keeps a margin, and a lent task may use more CPUs than it requests",
            ),
            None if takes(true) => return,
            None => (
                "it takes only guaranteed resources, and the nodes that could run it only lend"
                    .to_owned(),
                "use --revocable with `headroom run` or `headroom job retry`; a framework has to accept revocable offers",
            ),
        };
        why.impossible = true;
        why.summary = format!("{name} can never start: {cause}");
        why.hints = vec![hint.to_owned()];
    }

    /// No node that is here is large enough.
    fn mention_absent_nodes(&self, why: &mut Why, name: &str, request: &Request) {
        // After a restart, the allocator knows nothing of a node but its name until it connects.
        if let Some(unseen) = self.agents.iter().find(|it| it.total.is_empty() && !it.connected) {
            why.impossible = false;
            why.summary = format!(
                "{name} waits: {} has not connected yet, and no other node has {request}",
                unseen.node.hostname
            );
            why.hints.clear();
        } else if let Some(lost) = self.lost.values().next() {
            why.hints
                .push(format!("{} is lost, and does not count until it returns", lost.hostname));
        }
    }

    fn never_lends(&self, agent: &Agent, request: &Request) -> Option<Obstacle> {
        let wanted = request.amounts;
        let ceiling = self.max_lent(agent);
        let cpus_milli = ceiling.cpus_milli();
        if agent.report.lending_reason == NO_CGROUPS {
            Some(Obstacle::NoCgroups)
        } else if lacks_gpus(agent, wanted).is_some() {
            Some(Obstacle::Gpus)
        } else if request.needs_ports() {
            Some(Obstacle::Ports)
        } else if wanted.cpus_milli() > cpus_milli
            || wanted.memory_milli_mib() > ceiling.memory_milli_mib()
        {
            Some(Obstacle::Size(Amounts::of(
                cpus_milli,
                ceiling.memory_milli_mib() / 1_000 * 1_000,
            )))
        } else {
            None
        }
    }

    /// Whether only the amounts that the node lends keep the task from it.
    fn could_lend(&self, agent: &Agent, framework: &Framework, request: &Request) -> bool {
        let mut seats = self.seats.of(framework).filter(|seat| !seat.suppressed);
        agent.takes_work()
            && request.fits_in(&agent.total)
            && agent.suits(request)
            && seats.any(|seat| {
                self.accepts(seat, true)
                    && self.may_lend_to(seat.role)
                    && seat.barrier(agent, self.settings.domain.as_ref()).is_none()
            })
            && self.why_not_lending(agent).is_none()
    }
}

/// Why the node never lends the GPUs of a request.
fn lacks_gpus(agent: &Agent, wanted: Amounts) -> Option<&'static str> {
    match agent.gpus_to_lend_milli() {
        _ if !wanted.has_whole_gpus() => Some("it lends no parts of a GPU"),
        lent_milli if wanted.gpus_milli() <= lent_milli => None,
        0 => Some("it lends no GPUs"),
        _ => Some("it lends fewer GPUs"),
    }
}

const LIST_GPUS: &str =
    "only whole GPUs are lent: those that the operator of a lend-only node lists in `lent_gpus`";
const FEWER_CPUS: &str =
    "ask for fewer CPUs (--cpus): a lent task may use all idle CPUs, whatever it requests";
