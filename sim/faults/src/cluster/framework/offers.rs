//! What a framework does with its offers: it launches what fits, makes and ends reservations and
//! volumes, declines the rest, and lets some expire.

use super::{Framework, Kept, Launched};
use crate::cluster::{
    environment::Environment,
    journal::Entry,
    message::{Accept, Call, Task},
};
use headroom_allocator_core::effect::OfferMade;
use headroom_types::{
    reservation::{Operation, Parts, Reservation, Tag, Volume},
    resources::{Amounts, Resources},
    task_status::TaskState,
};
use std::sync::Arc;

/// The label by which a framework knows its reservations and volumes.
const LABEL: &str = "name";
/// The size of every volume, and of every other reservation.
const VOLUME: Amounts = Amounts::ZERO.with_disk(100_000);
const RESERVATION: Amounts = Amounts::of(300, 0);
/// Tasks on one offer: at most.
const MAX_TASKS: usize = 4;

/// The name that a framework gave a reservation or volume.
pub(crate) fn name_of(tag: &Tag) -> Option<&str> {
    let labels = tag.stack.iter().flat_map(|reservation| &reservation.labels);
    let named = labels.filter(|(key, _)| key == LABEL);
    named.filter_map(|(_, value)| value.as_deref()).next()
}

impl Framework {
    pub(super) fn use_offers(&mut self, env: &mut Environment) {
        for (id, offer) in std::mem::take(&mut self.offers) {
            if env.one_in(5) {
                self.offers.insert(id, offer);
                continue;
            }
            let mut accept = Accept {
                offer: id,
                operations: Vec::new(),
                operation: None,
                tasks: Vec::new(),
                refuse_ms: env.seed.between(0, 10) * 1_000,
                is_repeated: false,
            };
            if !self.rearrange(env, &offer, &mut accept) {
                self.launch(env, &offer, &mut accept);
            }
            if accept.operations.is_empty() && accept.tasks.is_empty() {
                self.call(env, Call::Decline(vec![id], accept.refuse_ms));
            } else {
                self.call(env, Call::Accept(Box::new(accept)));
            }
        }
    }

    /// Ends something that is reserved, or makes it.
    fn rearrange(&mut self, env: &mut Environment, offer: &OfferMade, accept: &mut Accept) -> bool {
        let own = format!("f{}-", self.index);
        let mut ends = None;
        for (tag, part) in offer.reserved.iter() {
            let Some(name) = name_of(tag).filter(|name| name.starts_with(&own)) else { continue };
            // Whatever was said of it or not: there it is.
            self.kept.insert(name.to_owned(), Kept::Made);
            // Tasks may hold a part of it.
            if [VOLUME, RESERVATION].contains(&part.amounts) {
                ends = Some((name.to_owned(), tag, part));
            }
        }
        if let Some((name, tag, part)) = ends
            && (self.is_finishing || env.one_in(3))
        {
            accept.operations = end_operations(tag, part);
            self.operate(env, name, false, accept);
            return true;
        }
        let unreserved = offer.resources.minus(&offer.reserved.sum()).amounts;
        let room = VOLUME.plus(RESERVATION).fits_in(unreserved);
        if self.is_finishing || !self.habits.keeps || !room || !env.one_in(4) {
            return false;
        }
        let is_volume = env.one_in(2);
        let name = format!("{own}{}{}", if is_volume { 'v' } else { 'r' }, self.next_number());
        accept.operations = make_operations(&offer.role, &name, is_volume);
        self.operate(env, name, true, accept);
        true
    }

    fn operate(&mut self, env: &mut Environment, name: String, kept: bool, accept: &mut Accept) {
        let id = format!("{name}-{}", self.next_number());
        env.note(Entry::WantsKept { framework: self.index, name: name.clone(), kept });
        self.kept.insert(name.clone(), if kept { Kept::Asked } else { Kept::Ending });
        self.operations.insert(id.clone(), (name, kept));
        accept.operation = Some(id);
    }

    fn launch(&mut self, env: &mut Environment, offer: &OfferMade, accept: &mut Accept) {
        let volume = offer.reserved.iter().find(|(tag, _)| tag.volume.is_some());
        let volumes = offer.reserved.minus(&offer.reserved.without_volumes()).sum();
        let mut free = offer.resources.minus(&volumes);
        while accept.tasks.len() < MAX_TASKS {
            let fits = |job: &super::Job| job.request.fits_in(&free);
            let Some(at) = self.waiting.iter().position(fits) else { break };
            let job = self.waiting.remove(at);
            let mut task = job.task(self.index);
            free = free.minus(&task.request);
            if let Some((first, _)) = free.ports.ranges().first().copied()
                && env.one_in(2)
            {
                let port = headroom_types::ports::Ports::from_ranges(&[(first, first)]);
                task.request.ports = port.unwrap_or_default();
                free.ports = free.ports.minus(&task.request.ports);
            }
            // One task may use one volume.
            let used = volume.filter(|_| accept.tasks.is_empty() && env.one_in(2));
            let named = used.map(|(tag, part)| {
                task.request = task.request.plus(part);
                Parts::from_iter([(tag.clone(), part.clone())])
            });
            self.note_launch(env, offer, &task, job);
            accept.tasks.push((task, named));
        }
    }

    fn note_launch(
        &mut self,
        env: &mut Environment,
        offer: &OfferMade,
        task: &Task,
        job: super::Job,
    ) {
        let (name, now) = (Arc::clone(&task.name), env.now);
        env.note(Entry::Launches {
            framework: self.index,
            task: Arc::clone(&name),
            node: offer.node.hostname.trim_start_matches("node").parse().unwrap_or_default(),
            cpus_milli: task.request.amounts.cpus_milli(),
        });
        let state = TaskState::Staging;
        let agent = offer.agent;
        let launched = Launched { job, agent, state, since: now, heard_at: now, is_killed: false };
        self.launched.insert(name, launched);
    }
}

fn make_operations(role: &str, name: &str, is_volume: bool) -> Vec<Operation> {
    let labels = vec![(LABEL.to_owned(), Some(name.to_owned()))];
    let reserved = Tag::of(Reservation { labels, ..Reservation::dynamic(role) });
    let part = Resources::from(if is_volume { VOLUME } else { RESERVATION });
    let mut operations =
        vec![Operation::Reserve(Parts::from_iter([(reserved.clone(), part.clone())]))];
    if is_volume {
        let (id, container_path) = (name.to_owned(), "data".to_owned());
        let volume = Some(Volume { id, container_path, principal: String::new() });
        let parts = Parts::from_iter([(Tag { volume, ..reserved }, part)]);
        operations.push(Operation::Create(parts));
    }
    operations
}

/// Ends a reservation, and before it the volume that it is.
pub(crate) fn end_operations(tag: &Tag, part: &Resources) -> Vec<Operation> {
    let parts = |tag: &Tag| Parts::from_iter([(tag.clone(), part.clone())]);
    let mut operations = Vec::new();
    if tag.volume.is_some() {
        operations.push(Operation::Destroy(parts(tag)));
    }
    operations.push(Operation::Unreserve(parts(&Tag { volume: None, ..tag.clone() })));
    operations
}
