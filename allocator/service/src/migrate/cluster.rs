//! Converts the records that are not about jobs: quotas, frameworks, lost nodes and the store.

use super::{Values, damaged};
use headroom_allocator_core::{
    quota::Quota,
    record::{KnownAgent, NotRestored, Record},
};
use headroom_types::{ids::FrameworkId, resources::Amounts};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::{collections::BTreeMap, error::Error};

/// The encoded description of each live job, which its framework's record had up to format 6.
pub(super) type Descriptions = BTreeMap<FrameworkId, Vec<u8>>;

/// Thousandths of CPUs, memory, disk and GPUs.
#[derive(Deserialize)]
struct QuotaByPosition {
    guarantee_milli: [u64; 4],
    limit_milli: [Option<u64>; 4],
}

/// Returns the descriptions that it has taken out of the frameworks' records.
pub(super) fn convert(values: &mut Values) -> Result<Descriptions, NotRestored> {
    let mut descriptions = Descriptions::new();
    for (key, value) in values.iter_mut() {
        let converted = match key.split_once('/') {
            Some(("quota", role)) => Ok(quota(role, value)),
            Some(("lost_agent", _)) => lost_node(value),
            Some(("framework", id)) => framework(id, value, &mut descriptions),
            _ => Ok(None),
        };
        if let Some(converted) = converted.map_err(|error| damaged(key, &*error))? {
            *value = converted;
        }
    }
    // Format 8 recorded only the name by which a bucket knows the registry.
    if values.contains_key("job_counter/store") {
        let claim = json!({ "location": "unknown_bucket", "copy_id": null, "adoptions": 0 });
        values
            .entry("job_counter/store_claim".to_owned())
            .or_insert(claim.to_string().into_bytes());
    }
    Ok(descriptions)
}

/// Like the next two functions, it returns nothing for a value that has the present format.
fn quota(role: &str, value: &[u8]) -> Option<Vec<u8>> {
    let QuotaByPosition { guarantee_milli, limit_milli } = serde_json::from_slice(value).ok()?;
    let guarantee =
        Amounts(std::array::from_fn(|kind| guarantee_milli.get(kind).copied().unwrap_or(0)));
    let limit = Amounts(std::array::from_fn(|kind| {
        limit_milli.get(kind).copied().flatten().unwrap_or(u64::MAX)
    }));
    Record::Quota(role.to_owned(), Quota { guarantee, limit }).value()
}

fn lost_node(value: &[u8]) -> Result<Option<Vec<u8>>, Box<dyn Error>> {
    let text: String = serde_json::from_slice(value)?;
    let lender = text.strip_suffix(" (lend-only)");
    let node = KnownAgent { lends_only: lender.is_some(), ..lender.unwrap_or(&text).into() };
    Ok(Some(serde_json::to_vec(&node)?))
}

fn framework(
    id: &str,
    value: &[u8],
    descriptions: &mut Descriptions,
) -> Result<Option<Vec<u8>>, Box<dyn Error>> {
    let mut fields: Map<String, Value> = serde_json::from_slice(value)?;
    let before = fields.clone();
    if let Some(role) = fields.remove("role") {
        fields.insert("roles".to_owned(), json!([role]));
    }
    if let Some(description) = fields.remove("job") {
        descriptions.insert(id.parse()?, serde_json::from_value(description)?);
        fields.insert("is_job".to_owned(), true.into());
    }
    Ok((fields != before).then(|| serde_json::to_vec(&fields)).transpose()?)
}
