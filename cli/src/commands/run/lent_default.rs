//! Where all nodes only lend, the allocator gives jobs lent resources. Some commands have to know that beforehand.

use clap::{
    Command,
    builder::{FalseyValueParser, TypedValueParser as _},
};
use headroom_proto::v1::ListJobNodesRequest;

use crate::client::Client;

/// Whether `HEADROOM_REVOCABLE` asks for lent resources. `None`: it is unset or empty.
pub(crate) fn choice() -> Option<bool> {
    let value = std::env::var_os("HEADROOM_REVOCABLE").filter(|value| !value.is_empty())?;
    Some(FalseyValueParser::new().parse(&Command::default(), None, value).unwrap_or(true))
}

/// An error shows in the next call.
pub(crate) async fn applies(client: &Client) -> bool {
    if choice() == Some(false) {
        return false;
    }
    let nodes = client.jobs().list_job_nodes(ListJobNodesRequest::default()).await;
    nodes.is_ok_and(|nodes| nodes.get_ref().only_lends)
}
