//! Encrypts values for storage, and derives passwords, with the cluster's key.

use crate::{Key, KeyError};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
    rand::{SystemRandom, generate},
};

impl Key {
    /// 256 bits that tell nothing about the key, or about those for another purpose.
    fn derive(&self, purpose: &str) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.0.serialized_der()), purpose.as_bytes())
    }

    /// A password that all holders of this key know.
    #[must_use]
    pub fn password_for(&self, service: &str) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(self.derive(&format!("password {service}")))
    }

    fn cipher(&self) -> Option<LessSafeKey> {
        UnboundKey::new(&CHACHA20_POLY1305, self.derive("sealing").as_ref())
            .ok()
            .map(LessSafeKey::new)
    }

    /// Encrypts a value. It opens only with this key and the same `context`.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn seal(&self, context: &str, value: &str) -> Result<String, KeyError> {
        let seal = || {
            let nonce: [u8; NONCE_LEN] = generate(&SystemRandom::new()).ok()?.expose();
            let mut bytes = value.as_bytes().to_vec();
            let unique = Nonce::assume_unique_for_key(nonce);
            self.cipher()?.seal_in_place_append_tag(unique, Aad::from(context), &mut bytes).ok()?;
            Some(BASE64_URL_SAFE_NO_PAD.encode([&nonce[..], &bytes].concat()))
        };
        seal().ok_or(KeyError::NoRandomNumbers)
    }

    /// `None`: it was sealed with another key or context, or is damaged.
    #[must_use]
    pub fn unseal(&self, context: &str, sealed: &str) -> Option<String> {
        let mut bytes = BASE64_URL_SAFE_NO_PAD.decode(sealed).ok()?;
        let (nonce, rest) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let value = self.cipher()?.open_in_place(nonce, Aad::from(context), rest).ok()?;
        String::from_utf8(value.to_vec()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_key_opens_what_it_has_sealed() {
        let key = Key::new().expect("a key");
        let restored = Key::from_pem(&key.pem()).expect("a key");
        let sealed = key.seal("context", "value").expect("sealed");
        assert_eq!(restored.unseal("context", &sealed).as_deref(), Some("value"));
        assert_eq!(restored.password_for("a"), key.password_for("a"));
        assert_ne!(key.password_for("a"), key.password_for("b"));
        assert_ne!(key.seal("context", "value").expect("sealed"), sealed);
        assert_eq!(key.unseal("other", &sealed), None);
        assert_eq!(key.unseal("context", &sealed[1..]), None);
    }
}
