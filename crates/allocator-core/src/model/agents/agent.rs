//! One agent: what it has, and what of it can be promised or lent.

use crate::model::{
    agent_status::Standing,
    allocations::Kept,
    filter::{Filters, Hides},
    node::Node,
    peaks::Peaks,
    recent_maximum::RecentMaximum,
    record::KnownAgent,
    request::Request,
    shared_gpus::{GpuNumber, SharedGpus},
};
use headroom_types::{
    ids::{AgentId, OfferId, TaskHandle},
    ports::Ports,
    report::{AgentReport, UNKNOWN_RISK_MILLI, Usage},
    reservation::Parts,
    resources::{Amounts, Resources},
    time::Time,
};
use smallvec::SmallVec;
use std::{collections::BTreeSet, sync::Arc};

/// The bound on tasks that are placed on an agent, including ended tasks with an unacknowledged
/// update: an agent names all of them when it returns.
pub const MAX_TASKS_AN_AGENT: usize = 10_000;

/// One node.
// In this order in memory: mostly an offer looks at the first 340 bytes only.
#[repr(C)]
#[derive(Clone, Debug)]
pub struct Agent {
    /// Kept for as long as the agent's state directory lives.
    pub id: AgentId,
    /// Shared with the agent's offers.
    pub node: Arc<Node>,
    /// Outstanding offers, in ascending order.
    pub offers: SmallVec<[OfferId; 1]>,
    /// What frameworks declined of it, by [`Hides`].
    pub(crate) filters: [Option<Box<Filters>>; 3],
    /// All it has.
    pub total: Resources,
    /// Held by guaranteed tasks.
    pub held: Resources,
    /// In guaranteed offers.
    pub offered: Resources,
    /// Ports that are neither held nor offered.
    pub(crate) free_ports: Ports,
    /// Whether its stream stands.
    pub connected: bool,
    /// By [`Hides`]: false if `filters` has none, so that they need not be read.
    pub(crate) has_filters: [bool; 3],
    /// Whether its newest report says that it takes no new work, or an operator does.
    pub(crate) refuses_work: bool,
    /// Whether it had [`MAX_TASKS_AN_AGENT`] tasks when it last reported.
    pub(crate) is_full: bool,
    /// Whether some of its GPUs are shared.
    pub(crate) shares_gpus: bool,
    /// Whether it promises nothing as guaranteed.
    pub lends_only: bool,
    /// What of it is reserved.
    pub kept: Kept,
    /// What may be lent in all, lent included.
    pub lendable: Amounts,
    /// In thousandths of a MiB.
    pub(crate) most_lendable_memory: RecentMaximum,
    /// Held by tasks on lent resources.
    pub lent: Amounts,
    /// In offers of lent resources.
    pub lent_offered: Amounts,
    /// What its tasks use, as far as it was measured.
    pub used: Amounts,
    /// Since when it is silent, once its stream has broken.
    pub gone_since: Option<Time>,
    /// Of its last heartbeat on the present stream.
    pub(crate) last_heartbeat: Option<Time>,
    /// Predicted peak of guaranteed work and system, when there was a report.
    pub forecast: Option<Amounts>,
    /// Predicted peaks of its guaranteed tasks, added up.
    pub(crate) peaks: Peaks,
    /// In shadow mode: what might be lent in all.
    pub would_lend: Amounts,
    /// All tasks, including ended ones with an unacknowledged update.
    pub tasks: BTreeSet<TaskHandle>,
    /// The newest report.
    pub report: AgentReport,
    /// When that came.
    pub reported: Option<Time>,
    /// How it stands by its operators.
    pub standing: Standing,
    /// The GPUs that are shared.
    pub(crate) shared_gpus: SharedGpus,
    /// When the tasks left on a draining agent are killed again.
    pub(crate) drain_again: Option<Time>,
    /// Until when its drain spares the tasks of jobs.
    pub(crate) spares_until: Option<Time>,
    /// [`crate::model::command::AgentHello::instance`]; empty: it has none.
    pub instance: Arc<str>,
    /// The first of [`crate::model::command::AgentHello::starts`]; empty: not known.
    pub(crate) start: Arc<str>,
}

impl Agent {
    /// An agent that has not said hello yet.
    pub(crate) fn unseen(id: AgentId, known: KnownAgent) -> Self {
        let KnownAgent { hostname, instance, start, lends_only, .. } = known;
        Self {
            id,
            instance: instance.into(),
            start: start.into(),
            node: Arc::new(Node { hostname, ..Node::default() }),
            total: Resources::default(),
            kept: Kept::default(),
            connected: false,
            has_filters: [false; 3],
            refuses_work: false,
            is_full: false,
            shares_gpus: false,
            lends_only,
            held: Resources::default(),
            offered: Resources::default(),
            free_ports: Ports::default(),
            lent: Amounts::ZERO,
            lent_offered: Amounts::ZERO,
            lendable: Amounts::ZERO,
            most_lendable_memory: RecentMaximum::default(),
            used: Amounts::ZERO,
            offers: SmallVec::new(),
            filters: Default::default(),
            gone_since: None,
            last_heartbeat: None,
            forecast: None,
            peaks: Peaks::default(),
            would_lend: Amounts::ZERO,
            tasks: BTreeSet::new(),
            report: AgentReport::default(),
            reported: None,
            standing: Standing::Active,
            shared_gpus: SharedGpus::default(),
            drain_again: None,
            spares_until: None,
        }
    }

    /// What can be promised to anybody now.
    #[must_use]
    pub fn free(&self) -> Resources {
        let free = self.unclaimed();
        if self.kept.is_empty() { free } else { free.minus(&self.kept.idle().sum()) }
    }

    /// Recomputes the fields that depend on ports and the newest report.
    pub(crate) fn derive(&mut self) {
        self.free_ports = self.free_ports_anew();
        self.refuses_work = self.refuses_work_anew();
    }

    /// Recomputes whether the agent takes no new tasks.
    pub(super) fn refuses_work_anew(&self) -> bool {
        !self.report.refusing_work.is_empty() || !self.standing.is_active() || self.is_full
    }

    /// Recomputes the ports that no task holds and no offer contains.
    pub(crate) fn free_ports_anew(&self) -> Ports {
        self.total.ports.minus(&self.held.ports).minus(&self.offered.ports)
    }

    /// The amounts of [`Self::free`].
    #[must_use]
    pub fn free_amounts(&self) -> Amounts {
        let free = self.unclaimed_amounts();
        if self.kept.is_empty() { free } else { free.minus(self.kept.idle().sum().amounts) }
    }

    /// What nobody holds or is offered, whomever it is kept for.
    fn unclaimed(&self) -> Resources {
        let ports = if self.promises() { self.free_ports.clone() } else { Ports::default() };
        Resources { amounts: self.unclaimed_amounts(), ports }
    }

    fn unclaimed_amounts(&self) -> Amounts {
        if !self.promises() {
            return Amounts::ZERO;
        }
        let free = self.total.amounts.minus(self.held.amounts).minus(self.offered.amounts);
        self.usable(free)
    }

    /// What is kept for `role` and can be promised to it now.
    #[must_use]
    pub fn free_reserved(&self, role: &str) -> Parts {
        if self.kept.is_empty() {
            return Parts::default();
        }
        self.kept.idle_for(role, &self.unclaimed())
    }

    /// Lendable resources that are free. No resource is in two offers, so promised offers count
    /// against this.
    #[must_use]
    pub fn free_revocable(&self) -> Amounts {
        if !self.takes_work() {
            return Amounts::ZERO;
        }
        self.lendable.minus(self.lent).minus(self.lent_offered).minus(self.offered.amounts)
    }

    /// The GPUs that it lends. Only a node that promises nothing has any, so no owner of ours ever waits for one.
    pub(crate) fn gpus_to_lend_milli(&self) -> u64 {
        let unheld = self.total.amounts.minus(self.held.amounts).with_whole_gpus();
        if self.lends_only && self.report.lends_gpus { unheld.gpus_milli() } else { 0 }
    }

    /// Whether it is one of the nodes that will do for a request.
    #[must_use]
    pub fn suits(&self, request: &Request) -> bool {
        request.nodes.as_deref().is_none_or(|nodes| {
            nodes.include(&self.node.hostname)
                && self.report.free_disk_mib.is_none_or(|mib| mib >= nodes.free_disk_mib)
                && self.report.free_inodes.is_none_or(|inodes| inodes >= nodes.free_inodes)
                && self.report.lends_for_ms.is_none_or(|ms| ms >= nodes.lending_ms)
        })
    }

    /// Its risk of a reclaim, as placement counts it.
    #[must_use]
    pub fn risk_milli(&self) -> u16 {
        self.report.risk_milli.unwrap_or(UNKNOWN_RISK_MILLI)
    }

    /// When the report came on which its lending rests. `None`: it lends nothing, and would not.
    pub(super) fn lends_by_report(&self) -> Option<Time> {
        let lends = !self.lendable.is_zero() || !self.would_lend.is_zero();
        self.reported.filter(|_| lends)
    }

    /// What can be promised (`revocable` false) or lent (true) now.
    #[must_use]
    pub fn free_of(&self, revocable: bool) -> Resources {
        if revocable { self.free_revocable().into() } else { self.free() }
    }

    /// What frameworks declined of it.
    #[must_use]
    pub fn filters(&self, hides: Hides) -> &Filters {
        static NONE: Filters = Filters::NONE;
        let filters = self.filters[hides as usize].as_deref();
        filters.filter(|_| self.has_filters[hides as usize]).unwrap_or(&NONE)
    }

    /// Whether anything may be offered of it.
    #[must_use]
    pub fn takes_work(&self) -> bool {
        self.connected && !self.refuses_work
    }

    /// Whether anything of it may be promised.
    pub(crate) fn promises(&self) -> bool {
        self.takes_work() && !self.lends_only
    }

    /// Usage in the last step.
    #[must_use]
    pub fn usage(&self) -> Usage {
        self.report.usage
    }

    /// What it adds to the sums of a time step.
    #[must_use]
    pub fn sums(&self) -> Sums {
        let both = self.held.amounts.plus(self.lent);
        let held = both.min(self.total.amounts.max(self.held.amounts));
        Sums { total: self.total.amounts, held, lent: self.lent, used: self.used }
    }

    pub(crate) fn offer_is_gone(&mut self, id: OfferId) {
        if let Ok(at) = self.offers.binary_search(&id) {
            self.offers.remove(at);
        }
    }

    /// `free`, as far as its GPUs can be held.
    pub(crate) fn usable(&self, free: Amounts) -> Amounts {
        if !self.shares_gpus {
            return free;
        }
        free.with_gpus(self.shared_gpus.usable_milli(free.gpus_milli()))
    }

    /// The GPU for a share; none if the amounts have whole GPUs.
    pub(crate) fn place_share(&self, amounts: Amounts) -> Option<GpuNumber> {
        let is_share = !amounts.has_whole_gpus();
        is_share.then(|| self.shared_gpus.place(amounts.gpus_milli()))
    }
}

/// What all agents together have, hold, lend and use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sums {
    /// All there is.
    pub total: Amounts,
    /// What nobody else can be using: held and lent, less what lies doubly on the same capacity.
    pub held: Amounts,
    /// Held by tasks on lent resources.
    pub lent: Amounts,
    /// Used by tasks, as far as it was measured.
    pub used: Amounts,
}

impl Sums {
    pub(super) fn change(&mut self, old: Self, new: Self) {
        self.total = self.total.minus(old.total).plus(new.total);
        self.held = self.held.minus(old.held).plus(new.held);
        self.lent = self.lent.minus(old.lent).plus(new.lent);
        self.used = self.used.minus(old.used).plus(new.used);
    }
}

impl Agent {
    /// Whether it waits for an operator to let it have work again.
    #[must_use]
    pub fn can_be_reactivated(&self) -> bool {
        self.refuses_work && matches!(self.standing, Standing::Deactivated | Standing::Drained(_))
    }

    /// Why operators let it have no new work, for people.
    #[must_use]
    pub fn set_aside(&self) -> Option<String> {
        Some(match self.standing {
            Standing::Active => return None,
            Standing::Deactivated => "an operator has deactivated it".to_owned(),
            Standing::Draining(_) => {
                format!("an operator is draining it, {} tasks are left", self.tasks.len())
            }
            Standing::Drained(_) => "an operator has drained it".to_owned(),
            Standing::Gone => "an operator has declared it gone".to_owned(),
        })
    }
}

// An agent that has less than is promised of it: its machine came back smaller, or its configuration
// reserves too much. It keeps its tasks, and of what it lacks nothing is offered.

impl Agent {
    /// What it lacks, and what to do about it, for people.
    #[must_use]
    pub fn shortfall(&self) -> Option<String> {
        if !self.connected {
            // Nobody knows what it will have when it returns.
            return None;
        }
        let total = self.total.amounts;
        let held = self.held.amounts.minus(total);
        if !held.is_zero() {
            return Some(format!(
                "its tasks hold {held} more than it has; nothing of that is offered until some end"
            ));
        }
        let reserved = self.kept.all().sum().amounts;
        let lacking = reserved.minus(total);
        (!lacking.is_zero()).then(|| {
            format!(
                "{reserved} are reserved on it, {lacking} more than it has; reservations that do not fit \
                 are not offered: reserve less, or give it more"
            )
        })
    }
}
