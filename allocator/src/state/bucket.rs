//! The store's bucket on an S3 server. Its calls block. The keys come only from the operator: nothing asks a metadata
//! service.

use crate::config::{Config, ConfigError, StoreUrl};
use headroom_server::{
    s3::{AGENT, URL_LIFETIME, checked},
    store::{ObjectId, StoredObject},
};
use rusty_s3::{
    Credentials, S3Action, UrlStyle,
    actions::{CompleteMultipartUploadResponse, CreateMultipartUpload, ListObjectsV2},
};
use std::{env, fs, io, time::SystemTime};

/// Larger files are sent in parts. S3 takes at most 5 GB in one request.
pub(crate) const PART_BYTES: u64 = 64 << 20;
/// The object that says whose files these are.
const OWNER_OBJECT: &str = "cluster";

#[derive(Debug)]
pub(crate) struct Bucket {
    pub(crate) url: StoreUrl,
    bucket: rusty_s3::Bucket,
    credentials: Credentials,
}

/// A file that is being sent.
#[derive(Clone, Debug)]
pub(crate) struct BucketUpload {
    key: String,
    size: u64,
    /// `None`: it has one part.
    upload_id: Option<String>,
    pub(crate) urls: Vec<String>,
}

/// The value of a variable, in a file as systemd, a shell or the AWS tools have it.
fn value_in(text: &str, name: &str) -> Option<String> {
    let mut pairs =
        text.trim_start_matches('\u{feff}').lines().filter_map(|line| line.split_once('='));
    let (_, value) = pairs
        .find(|(key, _)| key.trim().trim_start_matches("export ").eq_ignore_ascii_case(name))?;
    Some(value.trim().trim_matches(['"', '\'']).to_owned())
}

fn credentials(config: &Config) -> Result<Credentials, ConfigError> {
    let read = |path: &std::path::PathBuf| {
        fs::read_to_string(path)
            .map_err(|source| ConfigError::Unreadable { path: path.clone(), source })
    };
    let file = config.store_credentials.as_ref().map(read).transpose()?;
    let value =
        |name| file.as_ref().map_or_else(|| env::var(name).ok(), |text| value_in(text, name));
    let needed = |name| {
        value(name).ok_or_else(|| ConfigError::Value {
            key: "store_credentials".to_owned(),
            problem: format!("{name} is missing; name a file that has it, or set that variable"),
        })
    };
    let (key, secret) = (needed("AWS_ACCESS_KEY_ID")?, needed("AWS_SECRET_ACCESS_KEY")?);
    Ok(match value("AWS_SESSION_TOKEN") {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    })
}

fn text(answer: Result<ureq::http::Response<ureq::Body>, ureq::Error>) -> io::Result<String> {
    checked(answer)?.into_body().read_to_string().map_err(io::Error::other)
}

impl Bucket {
    /// `None`: the store is a directory.
    pub(crate) fn of(config: &Config) -> Result<Option<Self>, ConfigError> {
        let Some(url) = config.store.clone() else { return Ok(None) };
        let (endpoint, style) = match &config.store_endpoint {
            Some(endpoint) => (endpoint.clone(), UrlStyle::Path),
            None => {
                (format!("https://s3.{}.amazonaws.com", config.store_region), UrlStyle::VirtualHost)
            }
        };
        let wrong =
            |problem: String| ConfigError::Value { key: "store_endpoint".to_owned(), problem };
        let endpoint = endpoint.parse().map_err(|error| wrong(format!("{endpoint:?}: {error}")))?;
        let bucket =
            rusty_s3::Bucket::new(endpoint, style, url.bucket.clone(), config.store_region.clone());
        let bucket = bucket.map_err(|error| wrong(error.to_string()))?;
        Ok(Some(Self { url, bucket, credentials: credentials(config)? }))
    }

    fn key(&self, name: impl std::fmt::Display) -> String {
        format!("{}{name}", self.url.prefix)
    }

    fn signed<'a>(action: &impl S3Action<'a>) -> String {
        action.sign(URL_LIFETIME).into()
    }

    pub(crate) fn get_url(&self, id: &ObjectId) -> String {
        Self::signed(&self.bucket.get_object(Some(&self.credentials), &self.key(id)))
    }

    pub(crate) fn owner(&self) -> io::Result<String> {
        let key = self.key(OWNER_OBJECT);
        text(AGENT.get(Self::signed(&self.bucket.get_object(Some(&self.credentials), &key))).call())
    }

    /// Each cluster deletes what its own jobs do not name, so no two may share a prefix.
    pub(crate) fn claim(&self, cluster: &str) -> io::Result<()> {
        let (key, keys) = (self.key(OWNER_OBJECT), Some(&self.credentials));
        match self.owner() {
            Ok(owner) if owner == cluster => Ok(()),
            Ok(_) => Err(io::Error::other(format!(
                "it has the files of another registry; choose another prefix, restore that registry, or give them \
                 up by deleting the object {key}"
            ))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                checked(AGENT.put(Self::signed(&self.bucket.put_object(keys, &key))).send(cluster))
                    .map(drop)
            }
            Err(error) => Err(error),
        }
    }

    /// All count as used now.
    pub(crate) fn list(&self) -> io::Result<Vec<StoredObject>> {
        let (mut all, mut token) = (Vec::new(), None::<String>);
        loop {
            let mut list = self.bucket.list_objects_v2(Some(&self.credentials));
            list.with_prefix(self.url.prefix.clone());
            token.into_iter().for_each(|token| list.with_continuation_token(token));
            let page = text(AGENT.get(Self::signed(&list)).call())?;
            let page = ListObjectsV2::parse_response(&page).map_err(io::Error::other)?;
            all.extend(page.contents.into_iter().filter_map(|object| {
                // A server may encode the slashes.
                let key = object.key.replace("%2F", "/");
                let id = key.strip_prefix(&self.url.prefix)?.parse().ok()?;
                Some(StoredObject { id, bytes: object.size?, used: SystemTime::now() })
            }));
            token = page.next_continuation_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(all);
            }
        }
    }

    pub(crate) fn remove(&self, id: &ObjectId) -> io::Result<()> {
        let key = self.key(id);
        match checked(
            AGENT
                .delete(Self::signed(&self.bucket.delete_object(Some(&self.credentials), &key)))
                .call(),
        ) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    pub(crate) fn begin_upload(&self, id: &ObjectId, size: u64) -> io::Result<BucketUpload> {
        let (key, keys) = (self.key(id), Some(&self.credentials));
        if size <= PART_BYTES {
            let urls = vec![Self::signed(&self.bucket.put_object(keys, &key))];
            return Ok(BucketUpload { key, size, upload_id: None, urls });
        }
        let created = text(
            AGENT.post(Self::signed(&self.bucket.create_multipart_upload(keys, &key))).send_empty(),
        )?;
        let created = CreateMultipartUpload::parse_response(&created).map_err(io::Error::other)?;
        let url =
            |part| Self::signed(&self.bucket.upload_part(keys, &key, part, created.upload_id()));
        let urls = (1..=size.div_ceil(PART_BYTES) as u16).map(url).collect();
        Ok(BucketUpload { key, size, upload_id: Some(created.upload_id().to_owned()), urls })
    }

    /// The sender may be anybody, so this checks that the file is there, and has the size that was reserved.
    pub(crate) fn finish_upload(&self, upload: &BucketUpload, etags: &[String]) -> io::Result<()> {
        let keys = Some(&self.credentials);
        if let Some(upload_id) = &upload.upload_id {
            let etags = etags.iter().map(String::as_str);
            let complete =
                self.bucket.complete_multipart_upload(keys, &upload.key, upload_id, etags);
            // It may answer 200, and then name an error.
            let answer = text(AGENT.post(Self::signed(&complete)).send(complete.body()))?;
            CompleteMultipartUploadResponse::parse(&answer)
                .map_err(|_| io::Error::other("it has not joined the parts"))?;
        }
        let found =
            checked(AGENT.head(Self::signed(&self.bucket.head_object(keys, &upload.key))).call())?;
        let size =
            found.headers().get("content-length").and_then(|size| size.to_str().ok()?.parse().ok());
        if size == Some(upload.size) {
            Ok(())
        } else {
            Err(io::Error::other("it has a file of another size"))
        }
    }

    /// Parts that are left behind cost space.
    pub(crate) fn abort_upload(&self, upload: &BucketUpload) {
        if let Some(upload_id) = &upload.upload_id {
            let abort =
                self.bucket.abort_multipart_upload(Some(&self.credentials), &upload.key, upload_id);
            let _ = AGENT.delete(Self::signed(&abort)).call();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_from_the_files_that_people_have() {
        for text in [
            "AWS_ACCESS_KEY_ID=k\n",
            "\u{feff}export AWS_ACCESS_KEY_ID=\"k\"\r\n",
            "[default]\n# aws_access_key_id = old\naws_access_key_id = k",
        ] {
            assert_eq!(value_in(text, "AWS_ACCESS_KEY_ID").as_deref(), Some("k"), "{text:?}");
        }
    }
}
