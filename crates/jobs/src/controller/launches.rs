//! Launches tasks on offers.

use super::{nodes, requests};
use crate::{
    context::{Action, Context, Start},
    job::Job,
    kinds::{batch, gang},
    lent_ports::LentPorts,
    lent_sizes,
};
use headroom_allocator_core::{command::Command, effect::OfferMade, machine::DEFAULT_REFUSAL};
use std::sync::Arc;

/// Whether the job's owner had the rights and secrets for its tasks a moment ago. If that is not known, it has them checked.
pub(super) fn is_permitted(job: &mut Job, cx: &mut Context<'_>) -> bool {
    let summary = job.summary();
    if summary.principal.is_empty() && summary.secrets.is_empty() && job.spec().submitter.is_empty()
    {
        return true;
    }
    let permit = &mut job.controller.permit;
    let is_known = cx.now.time < permit.valid_until;
    if !is_known && permit.asked.is_none() {
        *cx.last_token += 1;
        permit.asked = Some(*cx.last_token);
        cx.actions.push(Action::Authorize(*cx.last_token));
    }
    is_known && permit.denial.is_none()
}

/// Accepts or declines the job's offers. Returns whether there were any.
pub(super) fn answer_offers(job: &mut Job, cx: &mut Context<'_>) -> bool {
    job.controller.offers.retain(|made| cx.state().offers.get(made.offer).is_some());
    let is_denied = job.controller.permit.denial.is_some();
    if job.controller.offers.is_empty() && !is_denied {
        return false;
    }
    // The offers wait for the answer, unless the last one was no.
    if !is_permitted(job, cx) && !is_denied || job.controller.offers.is_empty() {
        return false;
    }
    let spec = Arc::clone(job.spec());
    // One offer a turn: the next task's node may depend on this launch.
    let count = if spec.gang.is_some() { job.controller.offers.len() } else { 1 };
    let mut offers: Vec<_> = job.controller.offers.drain(..count).collect();
    match &spec.gang {
        _ if !requests::may_launch(job) => {}
        Some(gang) => {
            if let Some(&first) = requests::due(job, cx).first() {
                offers = gang::launch(job, cx, gang, first, offers);
            }
        }
        None => offers.retain(|offer| !fill(job, cx, offer)),
    }
    if !offers.is_empty() {
        let offers = offers.iter().map(|made| made.offer).collect();
        cx.command(Command::Decline { caller: job.caller(cx), offers, refusal: DEFAULT_REFUSAL });
    }
    // The core forgets a request when its task is launched, and that of a gang with its offers.
    job.controller.asked = None;
    true
}

/// Launches as many of the next tasks as fit into an offer. Returns whether there were any.
fn fill(job: &mut Job, cx: &mut Context<'_>, offer: &Arc<OfferMade>) -> bool {
    let (hostname, mut free) = (&offer.node.hostname, offer.resources.clone());
    if requests::whole(job).is_some_and(|whole| !whole.fits_in(&free)) {
        return false;
    }
    let mut starts = Vec::new();
    let mut due = requests::due(job, cx);
    due.reverse();
    let agent = cx.state().agents.get(offer.agent);
    let mut lent_ports = None;
    while let Some(position) = due.pop() {
        let request = nodes::request(job, cx, position);
        let resources = request.with_ports(&free.ports).filter(|taken| taken.fits_in(&free));
        let Some(mut resources) = resources else { continue };
        if !agent.is_some_and(|agent| agent.suits(&request)) {
            continue;
        }
        let port_count = job.spec().task(position).ports;
        if offer.revocable && port_count > 0 {
            let left = lent_ports.get_or_insert_with(|| LentPorts::of(cx.state(), offer.agent));
            let seed = cx.machine.next_handle().number() + starts.len() as u64;
            let Some(ports) = left.take(port_count, seed) else { continue };
            resources.ports = ports;
        }
        free = free.minus(&resources);
        let start = batch::make(job, cx, (offer, &resources), position).unwrap_or_else(|| Start {
            name: job.spec().task_id(position),
            positions: vec![position],
            is_batch: false,
            resources,
            max_memory_mib: lent_sizes::max_memory_mib(job, cx, offer, position),
            gang: None,
        });
        start.positions.iter().for_each(|position| job.expect(cx, *position, &start.name));
        job.remember_home(position, hostname);
        if start.is_batch {
            due = requests::due(job, cx);
            due.reverse();
        }
        starts.push(start);
    }
    let has_started = !starts.is_empty();
    cx.actions.extend(has_started.then(|| Action::Launch(Arc::clone(offer), starts)));
    has_started
}
