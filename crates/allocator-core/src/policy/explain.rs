//! Why no offer? Answered from the state alone, agent by agent.

mod gang;
mod held_back;
mod lent;

use crate::{
    model::{
        agents::Agent,
        capability::Lack,
        filter::Hides,
        frameworks::Framework,
        lending::LendingMode,
        offered_resources::OfferedResources,
        request::Request,
        seat::{Seat, SeatSlot},
        state::State,
        wants::{Wanted, Wants},
    },
    policy::{admission::Barrier, eligibility::Candidate, quota_limits::HeldBackBy},
};
use headroom_types::{
    ids::{AgentId, FrameworkId},
    kind::ResourceKind,
    resources::{Amounts, Resources},
    task_status::TaskState,
    time::Time,
};

/// What stands between a framework or a task and its resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Why {
    /// One line for a person.
    pub summary: String,
    /// Agent, its node's name, and why not there; at most `MAX_AGENTS_NAMED`.
    pub agents: Vec<(AgentId, String, String)>,
    /// What to do about it.
    pub hints: Vec<String>,
    /// Whether it waits at all.
    pub waiting: bool,
    /// No node could ever satisfy it.
    pub impossible: bool,
}

/// What a caller may see of a framework and its tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// Not even that they exist.
    Hidden,
    /// Names, amounts and states. A task's message can hold its program, or a signed URI.
    Listed,
    Whole,
}

/// Nothing keeps the framework from what an agent has free.
const BEING_OFFERED: &str = "it is being offered";
/// Its operator started it with `--lend-only`.
const LENDS_ONLY: &str = "it only lends (`headroom run --revocable`)";
const LIST_LIMITS: &str = "`headroom limit list` shows the limits, and what counts for them";
/// So many agents are named one by one.
const MAX_AGENTS_NAMED: usize = 50;
/// Roles whose guarantees keep resources back, named in one reason: at most.
const MAX_ROLES_NAMED: usize = 3;

impl Agent {
    /// Why nothing of it is given to anybody; `None`: it may be.
    fn refusal(&self) -> Option<String> {
        if !self.connected {
            return Some("it does not answer".to_owned());
        }
        if self.is_full {
            return Some(format!(
                "it has {} tasks, as many as an agent may have",
                self.tasks.len()
            ));
        }
        let says = &self.report.refusing_work;
        let by_itself = || (!says.is_empty()).then(|| format!("it accepts no new tasks: {says}"));
        self.set_aside().or_else(by_itself)
    }
}

/// What a framework waits for.
fn sought(request: &Request) -> String {
    if *request == Request::default() { "anything".to_owned() } else { request.to_string() }
}

/// Says which free resources of an agent don't suffice.
fn shortage(agent: &Agent, role: &str, request: &Request, free: &Resources) -> String {
    let idle = agent.kept.idle();
    let others = idle.minus(&idle.for_role(role));
    let lack = lack(request, free);
    if others.is_empty() { lack } else { format!("{lack}; reserved: {others}") }
}

/// The kinds that are too few, or else all that is free.
fn lack(request: &Request, free: &Resources) -> String {
    let needs = request.amounts.units().into_iter().zip(free.amounts.units());
    let lacking = needs.zip(ResourceKind::LABELS).filter(|((needs, has), _)| needs > has);
    let lacking = lacking.map(|((needs, has), kind)| {
        format!("{} left, {needs} needed", ResourceKind::quantity(has, kind))
    });
    let lacking: Vec<_> = lacking.collect();
    if !lacking.is_empty() {
        return lacking.join("; ");
    }
    match free.ports.count() {
        left if left < request.any_ports => {
            format!("{left} ports left, {} needed", request.any_ports)
        }
        _ => format!("free: {free}"),
    }
}

/// The hint for a task that a constraint keeps from a node.
pub const CONSTRAINT_HINT: &str =
    "loosen the framework's constraints, or set that attribute on a node";

/// The reason that a node gets if it lacks an attribute that a task needs.
#[must_use]
pub fn lacks_attribute(name: &str) -> String {
    use crate::model::constraint::{Constraint, Predicate, Selector};
    let constraint =
        Constraint { selector: Selector::Attribute(name.into()), predicate: Predicate::Exists };
    Barrier::Constraint(&constraint).to_string()
}

/// What can be done about a barrier.
const fn remedy(barrier: &Barrier<'_>) -> &'static str {
    match barrier {
        Barrier::Lack(Lack::Gpus) => {
            "let the framework say that it can use GPUs, or what it wants; or add a node without GPUs"
        }
        Barrier::Lack(Lack::Region) => "let the framework say that it knows of regions",
        Barrier::Refused(_) => "use another user or node, or ask the node's owner for that setting",
        Barrier::NoSpaceForResults => {
            "free space on the node, for example with `headroom job fetch JOB --delete`"
        }
        Barrier::Constraint(_) => CONSTRAINT_HINT,
    }
}

impl Why {
    fn settled(summary: String) -> Self {
        Self { summary, ..Self::default() }
    }

    fn without_agents(name: &str) -> Self {
        let hints = vec!["`headroom invite` prints a command that adds one".to_owned()];
        Self {
            waiting: true,
            hints,
            ..Self::settled(format!("{name} waits: the cluster has no node"))
        }
    }
}

impl State {
    /// Explains `subject`: the name of a wanted or running task, a framework's id or name, or an
    /// agent's id or its node's name.
    /// `None`: nobody of that name.
    #[must_use]
    pub fn why(&self, now: Time, subject: &str) -> Option<Why> {
        self.why_for(now, subject, &|_| Visibility::Whole)
    }

    /// The same for a caller who does not see everything.
    #[must_use]
    pub fn why_for(
        &self,
        now: Time,
        subject: &str,
        visibility: &dyn Fn(FrameworkId) -> Visibility,
    ) -> Option<Why> {
        let frameworks = &self.frameworks;
        let is_listed = |framework: &&Framework| visibility(framework.id) != Visibility::Hidden;
        let mut seats = self.seats.slots().filter_map(|slot| self.seats.at(slot));
        let wants = seats.find_map(|seat| {
            let want = seat.wanted.as_ref()?.get(subject)?;
            let framework = frameworks.get(&seat.framework).filter(is_listed)?;
            Some(self.why_wanted(now, framework, subject, want))
        });
        let framework = || {
            let by_id = subject.parse().ok().and_then(|id| frameworks.get(&id)).filter(is_listed);
            let by_name = || frameworks.values().filter(|f| f.info.name == subject).find(is_listed);
            by_id.or_else(by_name).map(|framework| self.why_framework(now, framework))
        };
        let agent = || self.why_agent(subject).or_else(|| self.why_lost(subject));
        wants.or_else(|| self.why_task(subject, visibility)).or_else(framework).or_else(agent)
    }

    /// Why an agent has no new work, if it has none.
    fn why_agent(&self, subject: &str) -> Option<Why> {
        let by_id = subject.parse().ok().and_then(|id| self.agents.get(id));
        // A node that was installed anew has another agent; the old one is not removed at once.
        let named = || self.agents.iter().filter(|agent| agent.node.hostname == subject);
        let by_name = || named().find(|agent| agent.connected).or_else(|| named().next());
        let agent = by_id.or_else(by_name)?;
        let (id, host) = (agent.id, &agent.node.hostname);
        let why = match agent.refusal() {
            Some(why) if self.losses.has(agent) => format!(
                "node {host} ({id}) gets no new tasks: {why}; it is declared lost later, because many are silent"
            ),
            Some(why) => format!("node {host} ({id}) gets no new tasks: {why}"),
            None => match agent.shortfall() {
                Some(lacks) => format!("node {host} ({id}) accepts new tasks, but {lacks}"),
                None if agent.lends_only => format!(
                    "node {host} ({id}) accepts new tasks, but only lends: a framework has to accept revocable offers"
                ),
                None => format!("node {host} ({id}) accepts new tasks"),
            },
        };
        let hints = self.hints_to_reactivate([agent].into_iter());
        Some(Why { hints, ..Why::settled(why) })
    }

    fn why_lost(&self, subject: &str) -> Option<Why> {
        let mut lost = self.lost.iter().map(|(id, known)| (id, &known.hostname));
        let (id, host) = lost.find(|(id, host)| *host == subject || id.to_string() == subject)?;
        let hint =
            format!("check its agent and its network; `headroom gone {host}` removes it for good");
        Some(Why {
            hints: vec![hint],
            ..Why::settled(format!("node {host} ({id}) is lost: it has stopped answering"))
        })
    }

    /// How to have agents back that operators have set aside.
    fn hints_to_reactivate<'a>(&self, agents: impl Iterator<Item = &'a Agent>) -> Vec<String> {
        let mut agents = agents.filter(|agent| agent.can_be_reactivated());
        agents
            .next()
            .into_iter()
            .map(|agent| format!("`headroom reactivate {}`", agent.id))
            .collect()
    }

    fn why_task(&self, name: &str, visibility: &dyn Fn(FrameworkId) -> Visibility) -> Option<Why> {
        let (tasks, is_listed) = (&self.tasks, |id| visibility(id) != Visibility::Hidden);
        // Not all tasks are looked through: there may be a million.
        let handle = self
            .frameworks
            .values()
            .find_map(|framework| framework.tasks.get(name).filter(|_| is_listed(framework.id)));
        if let Some(task) = handle.and_then(|handle| tasks.by_handle.get(handle)) {
            let agent = self.agents.get(task.agent);
            let node = agent.map_or("?", |agent| agent.node.hostname.as_str());
            let how = match (task.state, task.revocable) {
                _ if agent.is_some_and(|agent| !agent.connected) => {
                    format!("is scheduled on {node}, which does not answer")
                }
                (TaskState::Staging, _) => format!("is being started on {node}"),
                (_, true) => format!("is scheduled on {node}, on lent resources"),
                (_, false) => format!("is scheduled on {node}"),
            };
            return Some(Why::settled(format!("task {name} does not wait: it {how}")));
        }
        let mut named = tasks.ended.iter().rev().filter(|ended| &*ended.task.name == name);
        let ended = named.find(|ended| is_listed(ended.task.framework))?;
        let is_shown = visibility(ended.task.framework) == Visibility::Whole;
        let state = format!("{:?}", ended.status.state).to_lowercase();
        let message = if ended.status.message.is_empty() || !is_shown {
            String::new()
        } else {
            format!(": {}", ended.status.message)
        };
        Some(Why::settled(format!("task {name} does not wait: its state is {state}{message}")))
    }

    /// Why a framework waits, or that it does not.
    #[must_use]
    pub fn why_framework(&self, now: Time, framework: &Framework) -> Why {
        let name = &framework.info.name;
        if !framework.connected {
            let hint = "it must subscribe again; until then nothing is offered to it".to_owned();
            let summary = format!("framework {name} is not connected");
            return Why { waiting: true, hints: vec![hint], ..Why::settled(summary) };
        }
        if self.seats.of(framework).all(|seat| seat.suppressed) {
            let hint = "it must revive its offers".to_owned();
            let summary = format!("framework {name} has suppressed its offers");
            return Why { hints: vec![hint], ..Why::settled(summary) };
        }
        let mut wanted = self.seats.wanted_by(framework).peekable();
        let says_wants = wanted.peek().is_some();
        let unplaced = says_wants.then(|| wanted.flat_map(Wants::waiting).collect::<Vec<_>>());
        let offers: usize = self.seats.of(framework).map(|seat| seat.offers.len()).sum();
        match unplaced.as_deref() {
            Some([]) => Why::settled(format!(
                "framework {name} does not wait: all it asked for is placed or offered to it"
            )),
            Some([(first, want), rest @ ..]) => {
                let mut why = self.why_wanted(now, framework, first, want);
                let in_gang = self.seats.wanted_by(framework).any(|of| of.gang.is_some());
                if !rest.is_empty() && !in_gang {
                    why.summary = format!("{} (and {} more tasks wait)", why.summary, rest.len());
                }
                why
            }
            None if offers > 0 => Why::settled(format!(
                "framework {name} has {offers} offers and has not answered them"
            )),
            None => self.why_nothing(now, framework, &Request::default(), name),
        }
    }

    fn why_wanted(&self, now: Time, framework: &Framework, name: &str, want: &Wanted) -> Why {
        if let Some(offer) = want.offered {
            return Why::settled(format!(
                "task {name} has an offer ({offer}); its framework has not answered yet"
            ));
        }
        if !framework.connected || self.seats.of(framework).all(|seat| seat.suppressed) {
            return self.why_framework(now, framework);
        }
        let mut why = self
            .why_in_gang(now, framework, name, want)
            .unwrap_or_else(|| self.why_nothing(now, framework, &want.request, name));
        let waited = now.since(want.since).as_secs();
        why.summary = format!("{} (for {waited} s so far)", why.summary);
        why
    }

    /// Why no node could ever run a task that the framework has not asked for yet. `None`: one could.
    #[must_use]
    pub fn why_never(&self, now: Time, framework: FrameworkId, request: &Request) -> Option<Why> {
        let why = self.why_nothing(now, self.frameworks.get(&framework)?, request, "it");
        why.impossible.then_some(why)
    }

    /// Why no node has `request` (nothing: anything) for the framework.
    fn why_nothing(&self, now: Time, framework: &Framework, request: &Request, name: &str) -> Why {
        let agents = &self.agents;
        if agents.is_empty() {
            return Why::without_agents(name);
        }
        // On lent resources, a gang gets its ports without an offer of them.
        let is_lent_gang = (framework.info.only_revocable || self.only_lends())
            && self.seats.wanted_by(framework).any(|wants| wants.gang.is_some());
        let request = &Request {
            any_ports: if is_lent_gang { 0 } else { request.any_ports },
            ..request.clone()
        };
        let own = self.settings.domain.as_ref();
        let mut large = agents.iter().filter(|agent| request.fits_in(&agent.total)).peekable();
        let possible = large.peek().is_some();
        let seats = || self.seats.of(framework).filter(|seat| !seat.suppressed);
        let barrier = |agent| seats().map(|seat| seat.barrier(agent, own)).reduce(Option::and);
        let barriers: Option<Vec<_>> = large.map(|agent| barrier(agent).flatten()).collect();
        let named = agents.iter().take(MAX_AGENTS_NAMED);
        let here = |agent| self.why_not_here(now, framework, request, agent);
        let reasons = named.map(|agent| (agent.id, agent.node.hostname.clone(), here(agent)));
        let summary = if let Some(barrier) = barriers.as_ref().and_then(|all| all.first()) {
            format!("{name} waits: no node with {request} can take it: {barrier}")
        } else if possible {
            let roles = framework.info.roles.join(" or ");
            format!("{name} waits: no node has {} free for role {roles}", sought(request))
        } else {
            let largest = agents.iter().map(|agent| agent.total.amounts);
            let largest = largest.fold(Default::default(), Amounts::max);
            format!(
                "{name} can never start: it asks for {request}, and the most any node has is {largest}"
            )
        };
        let mut hints = self.hints(framework, request, possible);
        if possible {
            let fitting = agents.iter().filter(|agent| request.fits_in(&agent.total));
            hints.extend(self.hints_to_reactivate(fitting));
        }
        hints.extend(barriers.iter().flatten().take(1).map(|barrier| remedy(barrier).to_owned()));
        let agents = reasons.collect();
        let mut why = Why { summary, agents, hints, waiting: true, impossible: !possible };
        if barriers.is_none() {
            self.explain_lending(&mut why, now, (framework, name), request);
        }
        self.explain_impossible(&mut why, framework, name, request);
        if let [slot] = framework.seats[..]
            && let Some(seat) = self.seats.at(slot)
            && !why.impossible
            && !self.exceeds_limit(&mut why, seat, name, request.amounts)
            && let (room, Some(limited)) = self.limit_leaves(slot, request.amounts)
        {
            let cause = self.why_held_back(seat, HeldBackBy::Total(limited), room);
            why.summary = format!("{name} waits: {cause}");
            why.hints = vec![LIST_LIMITS.to_owned()];
        }
        why
    }

    /// Says so if a limit is below the amounts that a task or gang needs.
    fn exceeds_limit(&self, why: &mut Why, seat: &Seat, name: &str, amounts: Amounts) -> bool {
        let person = &self.accounts.get(seat.account).person;
        let role = &self.roles.get(seat.role).name;
        let Some((scope, limit)) = self.limit_below(person, role, amounts) else { return false };
        let over = amounts.minus(limit);
        why.impossible = true;
        why.summary = format!(
            "{name} can never start: it asks for {amounts}, which is {over} more than the limit of {scope}"
        );
        why.hints = vec![format!("ask for less; {LIST_LIMITS}")];
        true
    }

    fn hints(&self, framework: &Framework, request: &Request, possible: bool) -> Vec<String> {
        let takes = self.seats.of(framework).any(|seat| self.accepts(seat, true));
        let role = framework.info.roles.first().map_or("*", String::as_str);
        let lent = !self.agents.columns(true).some().is_empty();
        let mut hints = Vec::new();
        if !possible {
            hints.push("ask for less, or add a larger node".to_owned());
        } else if lent && !takes && !request.needs_ports() {
            hints.push(format!(
                "idle resources are there to be lent: `headroom role set '{role}' --opportunistic true`, \
                 or run it with --revocable"
            ));
        }
        if possible && takes {
            hints.extend(self.hint_to_lend(framework));
        }
        hints
    }

    /// Which switch keeps lent resources from a framework that accepts them.
    fn hint_to_lend(&self, framework: &Framework) -> Option<String> {
        if self.lending_mode() != LendingMode::On {
            return Some("`headroom lending on`".to_owned());
        }
        let mut roles = self.seats.of(framework).map(|seat| seat.role);
        let role = roles.find(|role| !self.may_lend_to(*role))?;
        Some(format!("`headroom lending on --role '{}'`", self.roles.get(role).name))
    }

    fn why_not_here(
        &self,
        now: Time,
        framework: &Framework,
        request: &Request,
        agent: &Agent,
    ) -> String {
        if let Some(why) = agent.refusal() {
            return why;
        }
        if !request.fits_in(&agent.total) {
            return format!("it has only {} in all", agent.total);
        }
        let demanding = framework.seats.iter().filter_map(|slot| {
            let seat = self.seats.at(*slot).filter(|seat| !seat.suppressed)?;
            Some((*slot, seat))
        });
        let reasons = demanding.map(|(slot, seat)| {
            let reason = self.why_not_in_role(now, (slot, seat), request, agent);
            let role = &self.roles.get(seat.role).name;
            if framework.seats.len() > 1 { format!("role {role}: {reason}") } else { reason }
        });
        reasons.collect::<Vec<_>>().join("; ")
    }

    fn why_not_in_role(
        &self,
        now: Time,
        (slot, seat): (SeatSlot, &Seat),
        request: &Request,
        agent: &Agent,
    ) -> String {
        if let Some(barrier) = seat.barrier(agent, self.settings.domain.as_ref()) {
            return barrier.to_string();
        }
        if request.nodes.as_ref().is_some_and(|nodes| nodes.except.contains(&agent.node.hostname)) {
            return "the task avoids this node: starts have failed here, the node's owner has killed it, or its service has enough instances here".to_owned();
        }
        if request.nodes.as_ref().is_some_and(|nodes| !nodes.include(&agent.node.hostname)) {
            return "the task is meant for other nodes".to_owned();
        }
        if let Some(nodes) = request.nodes.as_deref().filter(|_| !agent.suits(request)) {
            let disk = [
                (agent.report.free_disk_mib, nodes.free_disk_mib, "MiB"),
                (agent.report.free_inodes, nodes.free_inodes, "inodes"),
            ];
            let shortage = disk.into_iter().find_map(|(free, needed, unit)| {
                let free = free.filter(|free| *free < needed)?;
                Some(format!(
                    "the task has filled a disk before, so it needs {needed} {unit}, and {free} {unit} are free here"
                ))
            });
            return shortage.unwrap_or_else(|| {
                "its lending hours end before the task would finish".to_owned()
            });
        }
        let role = &self.roles.get(seat.role).name;
        // Whether a decline hides it is asked of each wanted thing, and of all that is free otherwise.
        let says_wants = seat.wanted.is_some();
        let asked = |free: &Resources| if says_wants { request.amounts } else { free.amounts };
        let mut reasons = Vec::new();
        for revocable in [false, true] {
            if !self.accepts(seat, revocable) {
                continue;
            }
            if revocable && !self.may_lend_to(seat.role) {
                reasons.push(format!("an operator has switched lending to role {role} off"));
                continue;
            }
            let free = OfferedResources::free(agent, role, revocable).without_volumes().resources;
            if !revocable && agent.lends_only {
                reasons.push(LENDS_ONLY.to_owned());
                continue;
            }
            let candidate =
                self.agents.slot(agent.id).map(|agent| Candidate { seat: slot, agent, revocable });
            // On lent resources, a gang gets its ports without an offer of them.
            let is_lent_gang = revocable && self.gang_of(slot).is_some();
            let request = &Request {
                any_ports: if is_lent_gang { 0 } else { request.any_ports },
                ..request.clone()
            };
            let beside =
                candidate.map_or(free.amounts, |it| self.beside_reservations(it, free.amounts));
            if request.fits_in(&free) && !asked(&free).fits_in(beside) {
                reasons.push(self.why_reserved(now, agent, revocable));
            } else if !request.fits_in(&free) || free.is_empty() {
                reasons.push(match self.why_not_lending(agent) {
                    Some(why) if revocable => format!("it does not lend: {why}"),
                    None if revocable => self.lent_shortage(now, agent, request).reason,
                    _ => {
                        shortage(agent, role, request, &free) + &self.offered_to_others(now, agent)
                    }
                });
            } else if !seat.is_enough(free.amounts) {
                let least = seat.minimum.clone().unwrap_or_default();
                reasons.push(format!("free: {free}, and its framework wants at least {least}"));
            } else if let Some(until) =
                agent.filters(Hides::of(revocable)).until(slot, asked(&free))
            {
                let seconds = until.since(now).as_secs();
                reasons.push(format!("its framework declined it, for {seconds} s more"));
            } else if let (room, Some(limited)) = self.limit_leaves(slot, asked(&free)) {
                reasons.push(self.why_held_back(seat, HeldBackBy::Total(limited), room));
            } else if !revocable {
                let room = self.roles.room(seat.role, free.amounts, self.spare());
                reasons.extend(room.1.map(|by| self.why_held_back(seat, by, room.0)));
            }
        }
        if reasons.is_empty() { BEING_OFFERED.to_owned() } else { reasons.join("; ") }
    }

    fn why_reserved(&self, now: Time, agent: &Agent, revocable: bool) -> String {
        let all = self.agents.slot(agent.id).map_or(&[][..], |slot| self.backfill.on(slot));
        let start = all.iter().filter(|it| it.revocable == revocable).map(|it| it.start).min();
        let reserved = "what is free here is reserved for a job that waits";
        match start.map(|start| start.since(now)).filter(|left| left.as_secs() > 0) {
            Some(left) => format!(
                "{reserved}; a task with a --max-time below {} may use it",
                held_back::span(left)
            ),
            None => reserved.to_owned(),
        }
    }

    fn why_held_back(&self, seat: &Seat, by: HeldBackBy, room: Amounts) -> String {
        match by {
            HeldBackBy::Total(limited) => {
                let scope = self.scope_of(limited, &self.accounts.get(seat.account).person);
                match self.roles.await_tasks {
                    true => format!(
                        "{scope} has a limit, and agents that may run its tasks have not returned since the allocator's restart"
                    ),
                    false => format!(
                        "the limit of {scope} leaves too little until some of its tasks exit"
                    ),
                }
            }
            HeldBackBy::Limit(role) if self.roles.await_tasks => format!(
                "role {} has a limit, and agents that may run its tasks have not returned since the allocator's restart",
                self.roles.get(role).name
            ),
            HeldBackBy::Limit(role) => {
                format!("the limit of role {} leaves {room}", self.roles.get(role).name)
            }
            HeldBackBy::Guarantees => {
                let roles = self.roles.iter().filter(|(_, role)| role.parent.is_none());
                let lacking = roles.filter(|(_, role)| !role.lacks().is_zero());
                let names = lacking.map(|(_, role)| &*role.name).take(MAX_ROLES_NAMED);
                let names = names.collect::<Vec<_>>().join(", ");
                format!("the guarantees of other roles ({names}) leave {room}")
            }
        }
    }
}

/// Frameworks that are named of one agent.
const MAX_NAMED: usize = 3;

impl State {
    /// Frameworks with offers of the agent's resources that have not answered yet; empty: none.
    fn offered_to_others(&self, now: Time, agent: &Agent) -> String {
        let offers = agent.offers.iter().filter_map(|id| self.offers.get(*id));
        let named = offers.take(MAX_NAMED).filter_map(|offer| {
            let name = &self.frameworks.get(&offer.framework)?.info.name;
            let (has, seconds) =
                (&offer.made.resources.amounts, offer.expires.since(now).as_secs());
            Some(format!("; framework {name} is being offered {has}, for {seconds} s at most"))
        });
        named.collect()
    }
}

impl Why {
    /// Takes out what `offered_to_others` has added, for a caller who may not see others.
    pub fn hide_other_frameworks(&mut self) {
        const END: &str = " s at most";
        for (_, _, reason) in &mut self.agents {
            if let (Some(start), Some(end)) = (reason.find("; framework "), reason.rfind(END))
                && start < end
            {
                reason.replace_range(start..end + END.len(), "; more is being offered to others");
            }
        }
    }
}
