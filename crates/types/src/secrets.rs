//! The named secrets of users, which the core stores in encrypted form.

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Maximum size of a secret's value.
pub const MAX_SECRET_BYTES: usize = 16 << 10;
/// Maximum number of secrets of one owner.
pub const MAX_SECRETS_OF_OWNER: usize = 100;
/// Maximum number of secrets that a job names.
pub const MAX_SECRETS_OF_JOB: usize = 16;
/// Maximum length of a secret's name.
pub const MAX_SECRET_NAME_BYTES: usize = 128;

/// Names a secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretId {
    /// A principal's name, or `user:NAME` for a user of the allocator's machine.
    pub owner: String,
    /// That of the variable that tasks get.
    pub name: String,
}

/// A secret as the registry has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedSecret {
    /// The value, encrypted with the cluster's key.
    pub sealed: Box<str>,
    /// When it was stored, in seconds since 1970.
    pub since_s: u64,
}

/// Why something cannot be a secret. It never has the value.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum BadSecret {
    /// The name may be a mistyped value.
    #[error(
        "a secret's name is that of a variable, such as HF_TOKEN: up to {MAX_SECRET_NAME_BYTES} letters, digits and \
         underscores, with no digit first"
    )]
    Name,
    #[error("a node sets HOME, HEADROOM_* and MESOS_* for its tasks; give the secret another name")]
    ReservedName,
    #[error("the secret is empty")]
    Empty,
    #[error("the secret has more than {} KiB; send a larger file with --upload", MAX_SECRET_BYTES >> 10)]
    TooLarge,
    #[error("the secret is not text, and a variable cannot hold it; encode it with `base64` first")]
    Binary,
}

impl SecretId {
    /// The `owner` of the secrets of a principal, or if that is empty, of a user of the allocator's machine.
    #[must_use]
    pub fn owner_of(principal: &str, user: &str) -> String {
        if principal.is_empty() { format!("user:{user}") } else { principal.to_owned() }
    }
}

/// # Errors
/// No shell could read a variable of this name.
pub fn check_name(name: &str) -> Result<(), BadSecret> {
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let has_start = name.starts_with(|letter: char| !letter.is_ascii_digit());
    let is_valid = is_word && has_start && name.len() <= MAX_SECRET_NAME_BYTES;
    if name == "HOME" || name.starts_with("HEADROOM_") || name.starts_with("MESOS_") {
        return Err(BadSecret::ReservedName);
    }
    if is_valid { Ok(()) } else { Err(BadSecret::Name) }
}

/// # Errors
/// No variable could have this value.
pub fn check_value(value: &[u8]) -> Result<&str, BadSecret> {
    match str::from_utf8(value) {
        _ if value.len() > MAX_SECRET_BYTES => Err(BadSecret::TooLarge),
        Ok("") => Err(BadSecret::Empty),
        Ok(text) if !text.contains('\0') => Ok(text),
        _ => Err(BadSecret::Binary),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_fits_into_a_variable() {
        assert_eq!(check_name("_hf_TOKEN2"), Ok(()));
        for name in ["", "2FA", "A=b", "a-b", "a/b", "ä", &"A".repeat(129)] {
            assert_eq!(check_name(name), Err(BadSecret::Name), "{name}");
        }
        assert_eq!(check_name("HEADROOM_JOB_TOKEN"), Err(BadSecret::ReservedName));
        assert_eq!(check_value("two\nlines ä".as_bytes()), Ok("two\nlines ä"));
        assert_eq!(check_value(b""), Err(BadSecret::Empty));
        assert_eq!(check_value(b"a\0b"), Err(BadSecret::Binary));
        assert_eq!(check_value(b"\xff"), Err(BadSecret::Binary));
        assert_eq!(check_value(&[b'a'; MAX_SECRET_BYTES + 1]), Err(BadSecret::TooLarge));
    }
}
