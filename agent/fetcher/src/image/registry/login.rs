//! A user's login at a registry, and the challenges that ask for it.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
pub enum Login {
    Password { user: String, password: String },
    RefreshToken(String),
}

impl Login {
    /// The value of `Authorization`.
    pub(super) fn basic(&self) -> Option<String> {
        let Self::Password { user, password } = self else { return None };
        Some(format!("Basic {}", BASE64.encode(format!("{user}:{password}"))))
    }
}

/// A value in `Bearer realm="https://auth.example",service=registry`.
pub(super) fn bearer_parameter<'a>(challenge: &'a str, name: &str) -> Option<&'a str> {
    // Another challenge may come first, in the same header.
    let lower = challenge.to_ascii_lowercase();
    let mut starts = lower.match_indices("bearer ").map(|(at, word)| (at, at + word.len()));
    let (_, start) = starts.find(|(at, _)| lower[..*at].matches('"').count().is_multiple_of(2))?;
    let mut rest = &challenge[start..];
    loop {
        let (key, after) = rest.trim_start_matches([',', ' ']).split_once('=')?;
        let (value, after) = match after.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => after.split_once(',').unwrap_or((after, "")),
        };
        if key.eq_ignore_ascii_case(name) {
            return Some(value);
        }
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_challenge_may_have_commas_in_quotes_and_values_without() {
        let challenge =
            r#"bearer scope="repository:a:pull,realm=b", service=files,Realm="https://a/?b=c""#;
        assert_eq!(bearer_parameter(challenge, "realm"), Some("https://a/?b=c"));
        assert_eq!(bearer_parameter(challenge, "service"), Some("files"));
        assert_eq!(bearer_parameter(r#"Basic realm="a bearer realm=b""#, "realm"), None);
        assert_eq!(bearer_parameter(r#"Basic realm="a", Bearer realm="b""#, "realm"), Some("b"));
    }
}
