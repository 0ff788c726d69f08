//! What a request says of its caller, in its headers.

use axum::http::{HeaderMap, header};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use headroom_tls::{Fingerprint, Key};

/// The cookie of a browser that is signed in.
pub const COOKIE: &str = "headroom";

/// A secret, which may prove somebody.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Presented {
    /// The principal's name, if it has to be the secret's.
    pub(super) name: Option<String>,
    pub(super) secret: String,
}

impl Presented {
    /// As the registry has it. A client whose TLS library cannot prove a bare key sends `key:` with the Base64 of its PEM
    /// file, or `job:` with the secret of a job's credential.
    pub(super) fn fingerprint(&self) -> String {
        let key = match self.secret.split_once(':') {
            Some(("key", pem)) => BASE64_STANDARD
                .decode(pem)
                .ok()
                .and_then(|pem| Key::from_pem(&String::from_utf8_lossy(&pem)).ok()),
            Some(("job", secret)) => Key::of_secret(secret).ok(),
            _ => None,
        };
        key.map_or_else(|| Fingerprint::of(self.secret.as_bytes()), |key| key.fingerprint())
            .to_string()
    }
}

/// HTTP's Basic, as Mesos has it, or a bearer token, or the cookie of a browser.
pub(super) fn presented(headers: &HeaderMap) -> Option<Presented> {
    let authorization = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let Some((scheme, value)) = authorization.and_then(|value| value.trim().split_once(' ')) else {
        return from_cookie(headers);
    };
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Presented { name: None, secret: value.trim().to_owned() });
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let text = String::from_utf8(BASE64_STANDARD.decode(value.trim()).ok()?).ok()?;
    let (name, secret) = text.split_once(':')?;
    Some(Presented { name: Some(name.to_owned()), secret: secret.to_owned() })
}

/// The fingerprint of a request's cookie.
pub fn session_of_browser(headers: &HeaderMap) -> Option<String> {
    from_cookie(headers).map(|cookie| cookie.fingerprint())
}

fn from_cookie(headers: &HeaderMap) -> Option<Presented> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = cookies.flat_map(|value| value.split(';')).filter_map(|pair| {
        let (name, value) = pair.trim().split_once('=')?;
        (name == COOKIE).then(|| value.to_owned())
    });
    pairs.next().map(|secret| Presented { name: None, secret })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::{HeaderName, HeaderValue};
    use proptest::prelude::*;

    fn secret(name: HeaderName, value: &[u8]) -> Option<(Option<String>, String)> {
        let headers = HeaderMap::from_iter([(name, HeaderValue::from_bytes(value).ok()?)]);
        presented(&headers).map(|presented| (presented.name, presented.secret))
    }

    #[test]
    fn a_secret_comes_as_basic_bearer_or_cookie() {
        let basic = Some((Some("spark".to_owned()), "a:b".to_owned()));
        assert_eq!(secret(header::AUTHORIZATION, b"Basic c3Bhcms6YTpi"), basic);
        assert_eq!(secret(header::AUTHORIZATION, b"basic  c3Bhcms6YTpi "), basic);
        let bearer = Some((None, "x".to_owned()));
        assert_eq!(secret(header::AUTHORIZATION, b"Bearer x"), bearer);
        assert_eq!(secret(header::COOKIE, b"a=b; headroom=x"), bearer);
        for wrong in ["", "Basic", "Basic ???", "Digest x", "Basic eA=="] {
            assert_eq!(secret(header::AUTHORIZATION, wrong.as_bytes()), None, "{wrong:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_name_and_secret_come_whole(
            name in "[^:]*", own in "\\PC*", token in "[!-:<-~]+", noise: Vec<u8>, other in "[a-z]{1,7}",
        ) {
            let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("{name}:{own}")));
            prop_assert_eq!(secret(header::AUTHORIZATION, basic.as_bytes()), Some((Some(name), own)));
            let cookies = format!("{other}=1;{COOKIE}={token} ; {COOKIE}=2");
            prop_assert_eq!(secret(header::COOKIE, cookies.as_bytes()), Some((None, token)));
            for header in [header::AUTHORIZATION, header::COOKIE] {
                let _ = secret(header.clone(), &noise);
                let _ = secret(header, &[&b"Basic "[..], &noise].concat());
            }
        }
    }
}
