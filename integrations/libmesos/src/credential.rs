//! The framework's principal and secret, as HTTP's Basic has them: those that it names itself, or
//! those of the file in `HEADROOM_CREDENTIAL`.

use std::{env, fs, io};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use hyper::header::HeaderValue;
use prost::Message as _;

/// Names the file that `headroom token create` printed.
const FILE: &str = "HEADROOM_CREDENTIAL";

/// `mesos.Credential`, also in Mesos' credential files.
#[derive(serde::Deserialize, prost::Message)]
struct Credential {
    #[prost(string, required, tag = "1")]
    principal: String,
    #[prost(string, required, tag = "2")]
    secret: String,
}

/// The header that proves who calls. `encoded`: the Credential that the framework names.
pub(crate) fn authorization(encoded: Option<&[u8]>) -> io::Result<Option<HeaderValue>> {
    let named = encoded.and_then(|encoded| Credential::decode(encoded).ok());
    let Some(Credential { principal, secret }) = named.map_or_else(of_file, |it| Ok(Some(it)))?
    else {
        return Ok(None);
    };
    let encoded = BASE64_STANDARD.encode(format!("{principal}:{secret}"));
    Ok(HeaderValue::from_str(&format!("Basic {encoded}")).ok())
}

fn of_file() -> io::Result<Option<Credential>> {
    let Some(path) = env::var_os(FILE).filter(|path| !path.is_empty()) else { return Ok(None) };
    let wrong =
        |error: &dyn std::fmt::Display| io::Error::other(format!("{}: {error}", path.display()));
    let text = fs::read_to_string(&path).map_err(|error| wrong(&error))?;
    serde_json::from_str(&text).map(Some).map_err(|error| wrong(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_credential_becomes_basic() {
        let credential = Credential { principal: "spark".into(), secret: "a:b".into() };
        let header = authorization(Some(&credential.encode_to_vec())).expect("a credential");
        assert_eq!(header.expect("a header"), "Basic c3Bhcms6YTpi");
    }
}
