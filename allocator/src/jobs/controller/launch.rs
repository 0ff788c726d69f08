//! The places that a controller asks for, and what it launches on offers.

use super::JobController;
use crate::{
    convert::{Wrong, event::offer_out, scheduler as wire},
    jobs::{cron, placement, snapshot::Place, used_volumes},
};
use headroom_allocator_core::{command::Command, effect::OfferMade, request::Nodes};
use headroom_client::take;
use headroom_proto::v1::{self, Apart};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// For so many places it asks at once. Of thousands, the others would only be told again and again.
pub(super) const MOST_ASKED: usize = 200;
/// How long a task waits for a node without another instance of its service.
const APART_FOR: Duration = Duration::from_secs(1);
/// After so long without a place, the cluster has no room for a task as it is.
pub(super) const NO_ROOM_AFTER: Duration = Duration::from_secs(10);

/// What the core was told last.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Asked {
    tasks: Vec<(usize, Option<Nodes>)>,
    /// They are seen as waiting, and get no offers meanwhile.
    pauses: bool,
}

impl JobController {
    /// The next tasks that need a place now.
    fn due(&self) -> Vec<usize> {
        let mut due = self.progress.due(self.now);
        if let Some(window) = &self.window {
            due.sort_by_key(|at| window.position(*at));
        }
        if self.job.gang.is_none() {
            due.truncate(MOST_ASKED);
        } else if !self.starts_gang() {
            due.clear();
        }
        due
    }

    /// How long a task has needed a place.
    pub(super) fn has_waited(&self, at: usize) -> Duration {
        self.instances[at].due_since.map_or(Duration::ZERO, |since| self.now.saturating_sub(since))
    }

    /// Whether it needs one node for all its tasks, and has none.
    fn seeks_node(&self) -> bool {
        self.job.on_one_node && self.job.hostname.is_empty()
    }

    /// A job on one node may go to another one once none of its tasks is there.
    pub(super) fn free_node(&mut self) {
        let is_bound = self.job.stays || self.job.hostname.is_empty();
        if !is_bound && self.progress.is_nowhere() && !self.is_redeploying() {
            self.job.hostname.clear();
            self.has_changed = true;
        }
    }

    /// The nodes that will do for a task. `None`: all.
    fn nodes(&self, at: usize) -> Option<Nodes> {
        let one = &self.job.tasks[at];
        let home = self.job.homes.get(&one.data);
        let only = home.map_or_else(|| one.hostnames.clone(), |home| vec![home.clone()]);
        let is_apart = match one.apart() {
            Apart::Unspecified => false,
            Apart::Preferred => home.is_none() && self.has_waited(at) < APART_FOR,
            Apart::Required => true,
        };
        let all = self.job.tasks.iter().zip(&self.instances).take_while(|_| is_apart);
        let others = all.filter(|(other, _)| other.service == one.service);
        let except = others.filter_map(|(_, other)| Some(other.place.as_ref()?.hostname.clone()));
        Some(Nodes { only, except: except.collect() }).filter(|nodes| *nodes != Nodes::default())
    }

    pub(super) fn ask(&mut self) -> Result<(), Wrong> {
        let due = self.due();
        let pauses = due.is_empty() || !self.may_launch();
        due.iter().for_each(|at| _ = self.instances[*at].due_since.get_or_insert(self.now));
        let mut tasks = if due.is_empty() { self.progress.pausing(self.now) } else { due };
        if pauses {
            tasks.truncate(MOST_ASKED);
        }
        // Where one instance goes decides where the next one may.
        let mut services = BTreeSet::new();
        tasks.retain(|at| {
            let one = &self.job.tasks[*at];
            one.apart() == Apart::Unspecified || services.insert(&one.service)
        });
        let asked =
            Asked { tasks: tasks.iter().map(|at| (*at, self.nodes(*at))).collect(), pauses };
        if asked == self.asked {
            return Ok(());
        }
        let offers = if pauses { Command::Suppress } else { Command::Revive };
        self.call(offers(self.caller, Vec::new()));
        let want = self.want(&asked)?;
        self.call(want);
        self.asked = asked;
        Ok(())
    }

    fn want(&self, asked: &Asked) -> Result<Command, Wrong> {
        let is_whole = self.seeks_node() && !asked.tasks.is_empty();
        let wanted = match is_whole {
            true => vec![placement::sum(&self.job, &self.info.name)],
            false => placement::of(&self.job, asked.tasks.iter().map(|(at, _)| *at)),
        };
        let gang = self.job.gang.as_ref().filter(|_| !asked.pauses);
        let gang = gang.map(|gang| gang.terms.clone().unwrap_or_default());
        let mut want =
            wire::want_in(v1::RequestRequest { caller: self.wire_caller(), wanted, gang })?;
        if let Command::Want(_, wants) = &mut want
            && !is_whole
        {
            for (want, (_, nodes)) in wants.iter_mut().zip(&asked.tasks) {
                want.request.nodes = nodes.clone().map(Arc::new);
            }
        }
        Ok(want)
    }

    pub(super) fn choose(&mut self, offers: Vec<Arc<OfferMade>>) -> Result<(), Wrong> {
        if offers.is_empty() {
            return Ok(());
        }
        let mut due = if self.may_launch() { self.due() } else { Vec::new() };
        let launches = match self.job.gang.is_some() {
            true => self.place_gang(&offers, &due),
            false => offers.iter().map(|offer| self.fill(offer, &mut due)).collect(),
        };
        // Before they start, so that the next leader neither starts them again nor looks for their data elsewhere.
        self.store()?;
        let mut declined = Vec::new();
        for (offer, tasks) in offers.into_iter().zip(launches) {
            let (caller, offer_ids) = (self.wire_caller(), vec![offer.offer.to_string()]);
            if tasks.is_empty() {
                declined.extend(offer_ids);
                continue;
            }
            let request = v1::AcceptRequest { caller, offer_ids, tasks, ..Default::default() };
            self.call(wire::accept_in(request)?);
        }
        if self.job.gang.is_some() {
            // The core forgets a gang's request with its offers.
            self.ask_again();
        }
        if !declined.is_empty() {
            let (caller, offer_ids) = (self.wire_caller(), declined);
            self.call(wire::decline_in(v1::DeclineRequest { caller, offer_ids, refuse_ms: None })?);
        }
        Ok(())
    }

    /// As many of the tasks as fit into the offer, in this order, with their resources.
    fn fill(&mut self, made: &OfferMade, due: &mut Vec<usize>) -> Vec<v1::TaskInfo> {
        let (mut offer, mut tasks) = (offer_out(made), Vec::new());
        if self.seeks_node() {
            let all = placement::sum(&self.job, &self.info.name);
            if due.is_empty()
                || take(&all.resources.unwrap_or_default(), all.ports, &offer).is_none()
            {
                return tasks;
            }
            (self.job.hostname, self.has_changed) = (offer.hostname.clone(), true);
        }
        if self.job.on_one_node && self.job.hostname != offer.hostname {
            return tasks;
        }
        tasks.extend(std::iter::from_fn(|| self.launch_batch(made, &mut offer, due)));
        due.retain(|at| {
            let is_right = self.nodes(*at).is_none_or(|nodes| nodes.include(&offer.hostname));
            let task = is_right.then(|| placement::launch(&self.job.tasks[*at], &mut offer));
            let Some(mut task) = task.flatten() else { return true };
            if let Some(v1::Container { kind: Some(v1::container::Kind::Docker(docker)), .. }) =
                &mut task.container
                && let Some(instance) = &mut docker.instance
            {
                instance.used_volumes = used_volumes::required(&self.job, &self.job.tasks[*at]);
            }
            tasks.push(task);
            self.place(*at, made);
            false
        });
        tasks
    }

    /// Notes that a task is launched.
    pub(super) fn place(&mut self, at: usize, made: &OfferMade) {
        let (hostname, ip) = (made.node.hostname.clone(), made.node.ip.clone());
        let data = &self.job.tasks[at].data;
        if !data.is_empty() && !self.job.homes.contains_key(data) {
            self.job.homes.insert(data.clone(), hostname.clone());
            self.has_changed = true;
        }
        self.has_changed |= cron::begin(&mut self.job, &[at]);
        // A window's tasks are stored as launched when they enter it.
        let was_new = std::mem::take(&mut self.job.tasks[at].never_launched);
        self.has_changed |= was_new && self.window.is_none();
        self.progress.placed(self.now, at);
        let instance = &mut self.instances[at];
        (instance.place, instance.due_since) =
            (Some(Place { agent: made.agent, hostname, ip }), None);
    }

    /// Has the next turn ask again, though the same tasks wait.
    pub(super) fn ask_again(&mut self) {
        self.asked = Asked::default();
    }
}
