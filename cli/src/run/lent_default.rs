//! Where all nodes only lend, the allocator gives jobs lent resources. Some commands have to know that beforehand.

use clap::{
    Command,
    builder::{FalseyValueParser, TypedValueParser as _},
};
use headroom_proto::v1::ListJobNodesRequest;

use crate::client::Client;

/// Whether `HEADROOM_REVOCABLE` has made the choice, either way.
pub(crate) fn is_overridden() -> bool {
    std::env::var_os("HEADROOM_REVOCABLE").is_some_and(|value| !value.is_empty())
}

/// An older allocator has no such default. Any other error shows in the next call.
pub(crate) async fn applies(client: &Client) -> bool {
    if let Some(value) = std::env::var_os("HEADROOM_REVOCABLE")
        && is_overridden()
        && matches!(FalseyValueParser::new().parse(&Command::default(), None, value), Ok(false))
    {
        return false;
    }
    let nodes = client.jobs().list_job_nodes(ListJobNodesRequest::default()).await;
    nodes.is_ok_and(|nodes| nodes.get_ref().only_lends)
}
