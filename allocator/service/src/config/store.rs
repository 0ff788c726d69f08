//! The setting `store`.

use serde::Deserialize;
use std::fmt;

/// `s3://BUCKET/PREFIX`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct StoreUrl {
    pub bucket: String,
    /// Empty, or with a slash at its end.
    pub prefix: String,
}

impl TryFrom<String> for StoreUrl {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let path =
            text.trim().split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case("s3"));
        let mut steps =
            path.map_or("", |(_, path)| path).split('/').filter(|step| !step.is_empty());
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        match steps.clone().all(|step| step.chars().all(is_plain)).then(|| steps.next()).flatten() {
            Some(bucket) => Ok(Self {
                bucket: bucket.to_owned(),
                prefix: steps.flat_map(|step| [step, "/"]).collect(),
            }),
            None => Err(format!(
                "{text:?} is not s3://BUCKET/PREFIX of letters, digits, dots and dashes; the server's address \
                 goes into store_endpoint, and its keys into store_credentials"
            )),
        }
    }
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.bucket, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_read_as_people_type_it() {
        for (text, read) in [("s3://b", "s3://b/"), (" S3://b//p/q/ ", "s3://b/p/q/")] {
            assert_eq!(StoreUrl::try_from(text.to_owned()).unwrap().to_string(), read);
        }
        for text in ["", "s3://", "/srv/store", "https://host/b", "s3://host:9000/b"] {
            assert!(StoreUrl::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}
