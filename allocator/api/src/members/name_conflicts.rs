//! People, tokens and users of the allocator's machine share one space of names, and so their rights.

use headroom_allocator_core::access::{Access, Guest, Holder};

/// What a name is wanted for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Person,
    Token,
}

/// Describes whoever has this name as something other than `kind`.
pub(super) fn find(access: &Access, wanted: &str, kind: Kind, now_s: u64) -> Option<String> {
    if wanted.starts_with("user:") {
        return Some("a user of the allocator's machine".to_owned());
    }
    let mut valid = access.credentials.values().filter(|credential| credential.is_valid(now_s));
    valid.find_map(|credential| match (&credential.holder, kind) {
        (
            Holder::Person { name } | Holder::Guest { guest: Guest::Person(name), .. },
            Kind::Token,
        ) if name == wanted => Some("a person".to_owned()),
        (Holder::Token { name }, Kind::Person) if name == wanted => Some("a token".to_owned()),
        _ => None,
    })
}
