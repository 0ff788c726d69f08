//! Tests of frameworks that do not answer offers.

use crate::{cluster::Cluster, support::info};
use headroom_allocator_core::{
    command::{AgentHello, Command, FrameworkInfo},
    machine::Settings,
};
use headroom_types::resources::Amounts;

#[test]
fn frameworks_that_want_nothing_are_no_silent_crowd() {
    let mut cluster = Cluster::new();
    let whole = Amounts::of(4_000, 4_000_000);
    cluster.join(AgentHello { total: whole.into(), ..AgentHello::default() });
    for _ in 0..20 {
        cluster.subscribe(FrameworkInfo { says_wants: true, ..info("a") }, &[]);
    }
    cluster.subscribe(info("a"), &[]);
    cluster.now = cluster.now + Settings::default().offer_timeout;
    cluster.apply(Command::Wake);
    assert_eq!(cluster.machine.state().offers.iter().count(), 0, "it let its offer expire");
    cluster.subscribe(info("a"), &[]);
    let offers = cluster.machine.state().offers.iter();
    let offered: Vec<_> = offers.map(|offer| offer.made.resources.amounts).collect();
    assert_eq!(offered, [whole], "the next one is offered all there is");
}
