//! What the registry remembers of its store. One that has only ever used its directory has no records for that.

use crate::config::Config;
use headroom_allocator_core::{epoch::Epoch, record::Record};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{fmt, fs, os::unix::fs::MetadataExt as _, time::UNIX_EPOCH};
use uuid::Uuid;

const NAME_RECORD: &str = "job_counter/store";
const CLAIM_RECORD: &str = "job_counter/store_claim";
const MAX_LEASES: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Location {
    Directory,
    /// With its URL.
    Bucket(String),
    /// A migrated registry has used a bucket, and the first survey finds out which one.
    UnknownBucket,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Directory => "the directory `inputs` of state_dir",
            Self::Bucket(url) => url,
            Self::UnknownBucket => "a bucket",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreClaim {
    /// By which a bucket knows this registry and all its copies. It has a record of its own.
    #[serde(skip)]
    pub name: Option<String>,
    pub location: Location,
    /// Each restore draws a new one.
    pub copy_id: Option<String>,
    /// How often `store_adopt` was used. With it, each code works only once.
    pub adoptions: u64,
    /// The last words that it has written, or was about to write, into the bucket's `owner`. The newest is last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<String>,
}

fn find<T: DeserializeOwned>(records: &[Record], wanted: &str) -> Option<T> {
    records.iter().find_map(|record| match record {
        Record::Job(key, Some(json)) if key == wanted => serde_json::from_str(json).ok(),
        _ => None,
    })
}

fn record(key: &str, value: &impl Serialize) -> Record {
    Record::Job(key.to_owned(), Some(serde_json::json!(value).to_string().into()))
}

impl StoreClaim {
    #[must_use]
    pub fn of(records: &[Record]) -> Self {
        let name: Option<String> = find(records, NAME_RECORD);
        if let Some(claim) = find(records, CLAIM_RECORD) {
            return Self { name, ..claim };
        }
        Self {
            name,
            location: Location::Directory,
            copy_id: None,
            adoptions: 0,
            leases: Vec::new(),
        }
    }

    #[must_use]
    pub fn is_bucket(&self) -> bool {
        self.location != Location::Directory
    }

    /// With a new word for the bucket's `owner`. Earlier ones stay, because a deposed leader's write may arrive late.
    pub fn with_lease(mut self, word: String) -> Self {
        self.leases.drain(..(self.leases.len() + 1).saturating_sub(MAX_LEASES));
        self.leases.push(word);
        self
    }

    pub fn records(&self) -> Vec<Record> {
        let mut records = vec![record(CLAIM_RECORD, self)];
        if let Some(name) = &self.name {
            records.push(record(NAME_RECORD, name));
        }
        records
    }

    /// The records by which a copy of the registry differs from the owner of its bucket.
    pub fn records_for_copy(self) -> Vec<Record> {
        if self.name.is_none() {
            return Vec::new();
        }
        Self { copy_id: Some(Uuid::new_v4().to_string()), ..self }.records()
    }
}

/// A text that stays the same over restarts and failovers. It changes when the registry's file is copied, is replaced
/// by an older one, or is opened on another machine.
pub fn registry_fingerprint(config: &Config, epoch: Epoch) -> String {
    let since = epoch.complete_since;
    if config.registry.is_some() {
        return since.to_string();
    }
    let machine = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let file = fs::metadata(config.state_dir.join("registry.redb")).ok();
    let inode = file.as_ref().map_or(0, |file| file.ino());
    let created = file.and_then(|file| file.created().ok()?.duration_since(UNIX_EPOCH).ok());
    format!("{since} {} {inode} {}", machine.trim(), created.unwrap_or_default().as_nanos())
}
