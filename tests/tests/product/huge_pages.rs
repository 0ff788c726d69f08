//! Only the allocator of a large cluster uses transparent huge pages.

use std::fs;

use headroom_proto::v1::{
    AgentMessage, Hello, Resources, agent_link_client::AgentLinkClient, agent_message::Message,
};
use headroom_tests::{Cluster, Settings, Workspace, can_run};
use nix::sys::prctl::set_thp_disable;
use tokio::task::JoinSet;
use tokio_stream::{StreamExt as _, once, pending};
use tonic::transport::{Channel, Endpoint};

fn may_use_huge_pages(pid: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("a process");
    status.contains("THP_enabled:\t1")
}

/// The agent stays connected until the result is dropped.
async fn connect_agent(channel: Channel, number: usize) -> impl Send {
    let total = Resources { cpus: 1.0, memory_mib: 1024.0, ..Resources::default() };
    let hello = Hello { hostname: format!("node{number}"), total: Some(total), ..Hello::default() };
    let messages = once(AgentMessage { message: Some(Message::Hello(hello)) }).chain(pending());
    let call = AgentLinkClient::new(channel).connect(messages).await;
    let mut orders = call.expect("the agent is admitted").into_inner();
    orders.message().await.expect("a stream").expect("a welcome");
    orders
}

#[tokio::test]
async fn the_thousandth_agent_turns_huge_pages_on() {
    if !can_run() {
        return;
    }
    // The allocator would inherit the flag, and take it for the operator's choice.
    set_thp_disable(false).unwrap();
    let cluster = Cluster::without_agent(&Settings::default(), Workspace::new());
    let pid = cluster.allocator().pid();
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.address())).unwrap();
    let channel = endpoint.connect().await.unwrap();
    let agents = (1..1_000).map(|number| connect_agent(channel.clone(), number));
    let _connected = JoinSet::from_iter(agents).join_all().await;
    assert!(!may_use_huge_pages(pid));
    let _last = connect_agent(channel, 1_000).await;
    assert!(may_use_huge_pages(pid));
}
