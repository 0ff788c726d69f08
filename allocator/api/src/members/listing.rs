//! Members, people and tokens, as operators see them.

use headroom_allocator_core::access::{Access, Closing};
use headroom_allocator_service::convert::access::{grant_out, members_out};
use headroom_authorization::grant::Grant;
use headroom_proto::v1;
use headroom_tls::Fingerprint;

pub(super) fn closing_out(closing: Closing) -> v1::Closing {
    match closing {
        Closing::Open => v1::Closing::Open,
        Closing::Warn => v1::Closing::Warn,
        Closing::Closed => v1::Closing::Closed,
    }
}

pub(super) fn state(
    access: &Access,
    cluster: Fingerprint,
    strangers: Vec<v1::Stranger>,
    now_s: u64,
) -> v1::AccessState {
    let closing = closing_out(access.closing.unwrap_or_default());
    let current = access.credentials.iter().filter(|(_, credential)| credential.is_valid(now_s));
    let granted = |(name, grant): (&String, &Grant)| v1::Granted {
        name: name.clone(),
        grant: Some(grant_out(grant)),
    };
    v1::AccessState {
        closing: closing.into(),
        cluster: cluster.to_string(),
        members: members_out(current),
        grants: access.grants.iter().map(granted).collect(),
        strangers,
    }
}
