//! The store's bucket on an S3 server. Its calls block. The keys come only from the operator: nothing asks a metadata
//! service.

mod keys;

use crate::config::{Config, ConfigError, StoreUrl};
use headroom_server::{
    s3::{AGENT, URL_LIFETIME, request},
    store::{ObjectId, StoredObject},
};
use keys::Keys;
use rusty_s3::{
    S3Action, UrlStyle,
    actions::{
        CompleteMultipartUploadResponse, CreateMultipartUpload, ListObjectsV2,
        ListObjectsV2Response,
    },
};
use std::{fmt::Display, io, time::SystemTime};
use ureq::{Body, http::Response};

/// Larger files are sent in parts. S3 takes at most 5 GB in one request.
pub const PART_BYTES: u64 = 64 << 20;
const XML_NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

#[derive(Debug)]
pub struct Bucket {
    pub url: StoreUrl,
    bucket: rusty_s3::Bucket,
    keys: Keys,
}

/// A file that is being sent.
#[derive(Clone, Debug)]
pub struct BucketUpload {
    key: String,
    size: u64,
    /// `None`: it has one part.
    upload_id: Option<String>,
    pub urls: Vec<String>,
}

fn text(answer: Response<Body>) -> io::Result<String> {
    answer.into_body().read_to_string().map_err(io::Error::other)
}

/// The parser insists on the namespace of AWS. Other servers have their own, or none.
fn with_aws_namespace(xml: &str, root: &str) -> String {
    let after_name = xml.split_once(&format!("<{root}"));
    match after_name.and_then(|(_, rest)| rest.split_once('>')) {
        Some((_, content)) => format!("<{root} xmlns=\"{XML_NAMESPACE}\">{content}"),
        None => xml.to_owned(),
    }
}

impl Bucket {
    /// `None`: the store is a directory.
    pub fn of(config: &Config) -> Result<Option<Self>, ConfigError> {
        let Some(url) = config.store.clone() else { return Ok(None) };
        let aws = || format!("https://s3.{}.amazonaws.com", config.store_region);
        let endpoint = config.store_endpoint.clone().unwrap_or_else(aws);
        // The wildcard certificate of AWS does not cover a host name with further dots.
        let is_host_name = config.store_endpoint.is_none() && !url.bucket.contains('.');
        let style = if is_host_name { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let wrong =
            |problem: String| ConfigError::Value { key: "store_endpoint".to_owned(), problem };
        let endpoint = endpoint.parse().map_err(|error| wrong(format!("{endpoint:?}: {error}")))?;
        let bucket =
            rusty_s3::Bucket::new(endpoint, style, url.bucket.clone(), config.store_region.clone());
        let bucket = bucket.map_err(|error| wrong(error.to_string()))?;
        Ok(Some(Self { url, bucket, keys: Keys::load(config.store_credentials.clone())? }))
    }

    fn key(&self, name: impl Display) -> String {
        format!("{}{name}", self.url.prefix)
    }

    fn signed<'a>(action: &impl S3Action<'a>) -> String {
        action.sign(URL_LIFETIME).into()
    }

    pub fn get_url(&self, name: impl Display) -> String {
        Self::signed(&self.bucket.get_object(Some(&self.keys.current()), &self.key(name)))
    }

    fn put_url(&self, name: impl Display) -> String {
        Self::signed(&self.bucket.put_object(Some(&self.keys.current()), &self.key(name)))
    }

    /// The text of a small object. `None`: there is none.
    pub fn read(&self, name: &str) -> io::Result<Option<String>> {
        match request(|| AGENT.get(self.get_url(name)).call()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error)
                if error.kind() == io::ErrorKind::PermissionDenied && self.lacks(name)? =>
            {
                Ok(None)
            }
            answer => text(answer?).map(Some),
        }
    }

    /// Asks the listing. A server may answer 403 for a missing object, if the keys may list only a prefix of the bucket.
    pub fn lacks(&self, name: impl Display) -> io::Result<bool> {
        let key = self.key(name);
        // No longer key comes before it.
        let page = self.list_page(&key, None)?;
        Ok(!page.contents.iter().any(|object| object.key == key))
    }

    /// Stores a small object, with one request.
    pub fn write(&self, name: impl Display, content: &[u8]) -> io::Result<()> {
        // A connection is used again only if its answer was read.
        text(request(|| AGENT.put(self.put_url(&name)).send(content))?).map(drop)
    }

    /// All count as used now.
    pub fn list(&self) -> io::Result<Vec<StoredObject>> {
        let mut all = Vec::new();
        let mut token = None::<String>;
        loop {
            let page = self.list_page(&self.url.prefix, token)?;
            all.extend(page.contents.into_iter().filter_map(|object| {
                let id = object.key.strip_prefix(&self.url.prefix)?.parse().ok()?;
                Some(StoredObject { id, bytes: object.size?, used: SystemTime::now() })
            }));
            token = page.next_continuation_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(all);
            }
        }
    }

    fn list_page(&self, prefix: &str, token: Option<String>) -> io::Result<ListObjectsV2Response> {
        let keys = self.keys.current();
        let mut list = self.bucket.list_objects_v2(Some(&keys));
        list.with_prefix(prefix.to_owned());
        if let Some(token) = token {
            list.with_continuation_token(token);
        }
        let page = text(request(|| AGENT.get(Self::signed(&list)).call())?)?;
        let page = with_aws_namespace(&page, "ListBucketResult");
        let mut page = ListObjectsV2::parse_response(&page).map_err(io::Error::other)?;
        for object in &mut page.contents {
            // A server may encode the slashes.
            object.key = object.key.replace("%2F", "/");
        }
        Ok(page)
    }

    pub fn remove(&self, name: impl Display) -> io::Result<()> {
        let url =
            Self::signed(&self.bucket.delete_object(Some(&self.keys.current()), &self.key(name)));
        match request(|| AGENT.delete(&url).call()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    pub fn begin_upload(&self, id: &ObjectId, size: u64) -> io::Result<BucketUpload> {
        let key = self.key(id);
        if size <= PART_BYTES {
            return Ok(BucketUpload { key, size, upload_id: None, urls: vec![self.put_url(id)] });
        }
        let keys = self.keys.current();
        let create = Self::signed(&self.bucket.create_multipart_upload(Some(&keys), &key));
        let created = text(request(|| AGENT.post(&create).send_empty())?)?;
        let created = with_aws_namespace(&created, "InitiateMultipartUploadResult");
        let created = CreateMultipartUpload::parse_response(&created).map_err(io::Error::other)?;
        let url = |part| {
            Self::signed(&self.bucket.upload_part(Some(&keys), &key, part, created.upload_id()))
        };
        let urls = (1..=size.div_ceil(PART_BYTES) as u16).map(url).collect();
        Ok(BucketUpload { key, size, upload_id: Some(created.upload_id().to_owned()), urls })
    }

    /// The sender may be anybody, so this checks that the file is there, and has the size that was reserved.
    pub fn finish_upload(&self, upload: &BucketUpload, etags: &[String]) -> io::Result<()> {
        let keys = self.keys.current();
        if let Some(upload_id) = &upload.upload_id {
            let etags = etags.iter().map(String::as_str);
            let complete =
                self.bucket.complete_multipart_upload(Some(&keys), &upload.key, upload_id, etags);
            let url = Self::signed(&complete);
            let body = complete.body();
            // It may answer 200, and then name an error.
            let answer = text(request(|| AGENT.post(&url).send(&body))?)?;
            let answer = with_aws_namespace(&answer, "CompleteMultipartUploadResult");
            CompleteMultipartUploadResponse::parse(&answer)
                .map_err(|_| io::Error::other("it has not joined the parts"))?;
        }
        let head = Self::signed(&self.bucket.head_object(Some(&keys), &upload.key));
        let found = request(|| AGENT.head(&head).call())?;
        let size =
            found.headers().get("content-length").and_then(|size| size.to_str().ok()?.parse().ok());
        if size == Some(upload.size) {
            Ok(())
        } else {
            Err(io::Error::other("it has a file of another size"))
        }
    }

    /// Parts that are left behind cost space.
    pub fn abort_upload(&self, upload: &BucketUpload) {
        if let Some(upload_id) = &upload.upload_id {
            let keys = self.keys.current();
            let abort = self.bucket.abort_multipart_upload(Some(&keys), &upload.key, upload_id);
            let _ = request(|| AGENT.delete(Self::signed(&abort)).call());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_may_have_any_namespace() {
        for namespace in ["", " xmlns='http://doc.s3.amazonaws.com/2006-03-01'"] {
            let xml = format!(
                "<?xml version='1.0'?><ListBucketResult{namespace}><Contents><Key>a</Key></Contents></ListBucketResult>"
            );
            let page = ListObjectsV2::parse_response(&with_aws_namespace(&xml, "ListBucketResult"));
            assert_eq!(page.unwrap().contents[0].key, "a");
        }
        let other = with_aws_namespace("<html></html>", "ListBucketResult");
        assert!(ListObjectsV2::parse_response(&other).is_err(), "it is no empty bucket");
    }

    #[test]
    fn a_name_with_dots_is_not_part_of_the_host() {
        let keys = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&keys, "AWS_ACCESS_KEY_ID=k\nAWS_SECRET_ACCESS_KEY=s").unwrap();
        for (name, start) in [("ab", "https://ab.s3."), ("a.b", "https://s3.")] {
            let config = Config {
                store: Some(StoreUrl { bucket: name.to_owned(), prefix: String::new() }),
                store_credentials: Some(keys.path().to_owned()),
                ..Config::default()
            };
            assert!(Bucket::of(&config).unwrap().unwrap().get_url("file").starts_with(start));
        }
    }
}
