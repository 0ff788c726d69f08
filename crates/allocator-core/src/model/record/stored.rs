//! How records look in a registry: JSON that a person can read, amounts by the name of their kind.

use super::Record;
use crate::model::access::Revoked;
use crate::model::{
    access::Closing,
    agent_status::{Drain, Standing},
    capability::Capabilities,
    framework_info::FrameworkInfo,
    lending::{LendingMode, LendingScope},
    limits::{Limit, LimitScope},
    maintenance::{MachineId, Maintenance, Unavailability, Window},
    quota::{Quota, limit, limit_units},
};
use headroom_types::{
    resources::{Amounts, named::Units},
    secrets::SecretId,
    time::millis,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{str::FromStr, time::Duration};

/// Constraints, minimums, the person, priority, terms and capabilities are not stored: a framework repeats them when it
/// subscribes, and gets no offers before.
#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct StoredFramework {
    name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    given_id: String,
    roles: Vec<String>,
    user: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    principal: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    parent_job: Option<u64>,
    failover_timeout_ms: u64,
    accepts_revocable: bool,
    only_revocable: bool,
    #[serde(default)]
    says_wants: bool,
    /// Set if the framework's agents may return before the framework itself.
    #[serde(default)]
    partition_aware: bool,
    #[serde(default)]
    detached: bool,
    /// What a Mesos framework said of itself, encoded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    mesos: Vec<u8>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_job: bool,
}

impl From<&FrameworkInfo> for StoredFramework {
    fn from(info: &FrameworkInfo) -> Self {
        Self {
            name: info.name.clone(),
            given_id: info.given_id.clone(),
            roles: info.roles.clone(),
            user: info.user.clone(),
            principal: info.principal.clone(),
            parent_job: info.parent_job,
            failover_timeout_ms: millis(info.failover_timeout),
            accepts_revocable: info.accepts_revocable,
            only_revocable: info.only_revocable,
            says_wants: info.says_wants,
            partition_aware: info.capabilities.partition_aware,
            detached: info.detached,
            mesos: info.payload.clone(),
            is_job: info.is_job,
        }
    }
}

impl From<StoredFramework> for FrameworkInfo {
    fn from(stored: StoredFramework) -> Self {
        Self {
            name: stored.name,
            given_id: stored.given_id,
            roles: stored.roles,
            user: stored.user,
            principal: stored.principal,
            parent_job: stored.parent_job,
            failover_timeout: Duration::from_millis(stored.failover_timeout_ms),
            accepts_revocable: stored.accepts_revocable,
            only_revocable: stored.only_revocable,
            says_wants: stored.says_wants,
            detached: stored.detached,
            capabilities: Capabilities {
                partition_aware: stored.partition_aware,
                ..Capabilities::default()
            },
            payload: stored.mesos,
            is_job: stored.is_job,
            ..Self::default()
        }
    }
}

#[derive(Serialize, Deserialize)]
struct StoredRole {
    weight_milli: u64,
    opportunistic: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    gpu_shares: bool,
}

#[derive(Serialize, Deserialize)]
struct StoredQuota {
    guarantee: Amounts,
    /// A kind without a limit is absent.
    limit: Units,
}

impl From<Quota> for StoredQuota {
    fn from(Quota { guarantee, limit }: Quota) -> Self {
        Self { guarantee, limit: Units(limit_units(limit)) }
    }
}

fn read_quota(value: &[u8]) -> Result<Quota, String> {
    let StoredQuota { guarantee, limit: Units(units) } = of(value)?;
    Ok(Quota { guarantee, limit: limit(units).map_err(|error| error.to_string())? })
}

#[derive(Serialize, Deserialize)]
struct StoredLimit {
    /// A kind without a limit is absent.
    resources: Units,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_time_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_jobs: Option<usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    time_set_unix_ms: Option<u64>,
}

fn write_limit(
    Limit { resources, max_time, max_jobs }: Limit,
    time_set_unix_ms: Option<u64>,
) -> Option<Vec<u8>> {
    let resources = Units(limit_units(resources));
    json(&StoredLimit { resources, max_time_ms: max_time.map(millis), max_jobs, time_set_unix_ms })
}

fn read_limit(name: &str, value: &[u8]) -> Result<Record, String> {
    let scope = match name.split_once('/') {
        None if name == "each_user" => LimitScope::EachUser,
        Some(("role", role)) => LimitScope::Role(role.to_owned()),
        Some(("user", user)) => LimitScope::User(user.to_owned()),
        _ => return Err(format!("there is no limit for {name:?}")),
    };
    let StoredLimit { resources: Units(units), max_time_ms, max_jobs, time_set_unix_ms } =
        of(value)?;
    let resources = limit(units).map_err(|error| error.to_string())?;
    let max_time = max_time_ms.map(Duration::from_millis);
    Ok(Record::Limit {
        scope,
        limit: Some(Limit { resources, max_time, max_jobs }),
        time_set_unix_ms,
    })
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "standing", rename_all = "snake_case")]
enum StoredStanding {
    Active,
    Deactivated,
    Draining(StoredDrain),
    Drained(StoredDrain),
    Gone,
}

#[derive(Serialize, Deserialize)]
struct StoredDrain {
    max_grace_ms: Option<u64>,
    mark_gone: bool,
}

impl From<Drain> for StoredDrain {
    fn from(drain: Drain) -> Self {
        Self { max_grace_ms: drain.max_grace.map(millis), mark_gone: drain.mark_gone }
    }
}

impl From<StoredDrain> for Drain {
    fn from(stored: StoredDrain) -> Self {
        let max_grace = stored.max_grace_ms.map(Duration::from_millis);
        Self { max_grace, mark_gone: stored.mark_gone }
    }
}

impl From<Standing> for StoredStanding {
    fn from(standing: Standing) -> Self {
        match standing {
            Standing::Active => Self::Active,
            Standing::Deactivated => Self::Deactivated,
            Standing::Draining(drain) => Self::Draining(drain.into()),
            Standing::Drained(drain) => Self::Drained(drain.into()),
            Standing::Gone => Self::Gone,
        }
    }
}

impl From<StoredStanding> for Standing {
    fn from(stored: StoredStanding) -> Self {
        match stored {
            StoredStanding::Active => Self::Active,
            StoredStanding::Deactivated => Self::Deactivated,
            StoredStanding::Draining(drain) => Self::Draining(drain.into()),
            StoredStanding::Drained(drain) => Self::Drained(drain.into()),
            StoredStanding::Gone => Self::Gone,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct StoredLending {
    mode: LendingMode,
}

#[derive(Serialize, Deserialize)]
struct StoredClosing {
    closing: Closing,
    cluster: String,
}

#[derive(Serialize, Deserialize)]
struct StoredMaintenance {
    windows: Vec<StoredWindow>,
}

#[derive(Serialize, Deserialize)]
struct StoredWindow {
    start_ns: i64,
    duration_ns: Option<i64>,
    machines: Vec<StoredMachine>,
}

#[derive(Serialize, Deserialize)]
struct StoredMachine {
    hostname: String,
    ip: String,
    down: bool,
}

impl From<&Maintenance> for StoredMaintenance {
    fn from(maintenance: &Maintenance) -> Self {
        let machine = |machine: &MachineId| StoredMachine {
            hostname: machine.hostname.clone(),
            ip: machine.ip.clone(),
            down: maintenance.down().contains(machine),
        };
        let windows = maintenance.windows().iter().map(|window| StoredWindow {
            start_ns: window.unavailability.start_ns,
            duration_ns: window.unavailability.duration_ns,
            machines: window.machines.iter().map(machine).collect(),
        });
        Self { windows: windows.collect() }
    }
}

impl From<StoredMaintenance> for Maintenance {
    fn from(stored: StoredMaintenance) -> Self {
        let mut down = std::collections::BTreeSet::new();
        let windows = stored.windows.into_iter().map(|window| {
            let machines = window.machines.into_iter().map(|stored| {
                let machine = MachineId::new(&stored.hostname, &stored.ip);
                if stored.down {
                    down.insert(machine.clone());
                }
                machine
            });
            let machines = machines.collect();
            let StoredWindow { start_ns, duration_ns, .. } = window;
            Window { machines, unavailability: Unavailability { start_ns, duration_ns } }
        });
        let windows = windows.collect();
        Self::new(windows, down)
    }
}

pub(super) fn write(record: &Record) -> Option<Vec<u8>> {
    match record {
        Record::Framework(_, info) => json(&StoredFramework::from(&**info)),
        Record::Agent(_, known) => json(known),
        Record::Role { weight_milli, opportunistic, gpu_shares, .. } => json(&StoredRole {
            weight_milli: *weight_milli,
            opportunistic: *opportunistic,
            gpu_shares: *gpu_shares,
        }),
        Record::Quota(_, quota) => json(&StoredQuota::from(*quota)),
        Record::Limit { limit, time_set_unix_ms, .. } => write_limit((*limit)?, *time_set_unix_ms),
        Record::Reservations(_, parts) if !parts.is_empty() => json(parts),
        Record::Removing(_, volumes) if !volumes.is_empty() => json(volumes),
        Record::Standing(_, standing) if !standing.is_active() => {
            json(&StoredStanding::from(*standing))
        }
        Record::Maintenance(_, maintenance) if !maintenance.windows().is_empty() => {
            json(&StoredMaintenance::from(maintenance))
        }
        Record::LostAgent(_, known) => json(known.as_ref()?),
        Record::Removed(ids) if !ids.is_empty() => json(ids),
        Record::Closing(..)
        | Record::Credential(..)
        | Record::Grant(..)
        | Record::PersonUid(..)
        | Record::Revocation(..)
        | Record::Secret(..) => write_access(record),
        Record::Lending(scope, mode) => write_switch(scope, *mode),
        Record::Job(_, json) => json.as_ref().map(|json| json.as_bytes().to_vec()),
        Record::FrameworkRemoved(_)
        | Record::AgentRemoved(_)
        | Record::RoleReset(_)
        | Record::QuotaRemoved(_)
        | Record::Reservations(..)
        | Record::Removing(..)
        | Record::Standing(..)
        | Record::Maintenance(..)
        | Record::Removed(_) => None,
    }
}

/// The cluster's switch overrides the configuration, also if it is on.
fn write_switch(scope: &LendingScope, mode: LendingMode) -> Option<Vec<u8>> {
    let counts = *scope == LendingScope::Cluster || mode != LendingMode::On;
    counts.then(|| json(&StoredLending { mode })).flatten()
}

fn write_access(record: &Record) -> Option<Vec<u8>> {
    match record {
        Record::Closing(closing, cluster) => {
            json(&StoredClosing { closing: *closing, cluster: cluster.clone() })
        }
        Record::Credential(_, credential) => json(credential.as_ref()?),
        Record::Grant(_, grant) => json(grant.as_ref()?),
        Record::PersonUid(_, uid) => json(uid),
        Record::Revocation(_, since_s) => json(since_s.as_ref()?),
        Record::Secret(_, secret) => json(secret.as_ref()?),
        _ => None,
    }
}

/// Texts and finite numbers always have a JSON form, so none stands only for a removed record.
fn json<T: Serialize>(value: &T) -> Option<Vec<u8>> {
    serde_json::to_vec(value).ok()
}

pub(super) fn read(key: &str, value: &[u8]) -> Result<Record, String> {
    let (kind, name) = key.split_once('/').ok_or("the key names no kind")?;
    Ok(match kind {
        "framework" => Record::Framework(id(name)?, Box::new(of::<StoredFramework>(value)?.into())),
        "agent" => Record::Agent(id(name)?, of(value)?),
        "reservations" => Record::Reservations(id(name)?, of(value)?),
        "lost_agent" => Record::LostAgent(id(name)?, Some(of(value)?)),
        "removing" => Record::Removing(id(name)?, of(value)?),
        "standing" => Record::Standing(id(name)?, of::<StoredStanding>(value)?.into()),
        "lending" => Record::Lending(lending_scope(name)?, of::<StoredLending>(value)?.mode),
        "maintenance" => Record::Maintenance(0, of::<StoredMaintenance>(value)?.into()),
        "maintenance_part" => {
            let part = name.parse().map_err(|_| format!("the schedule has no part {name:?}"))?;
            Record::Maintenance(part, of::<StoredMaintenance>(value)?.into())
        }
        "removed" => Record::Removed(of(value)?),
        "access" => {
            let StoredClosing { closing, cluster } = of(value)?;
            Record::Closing(closing, cluster)
        }
        "credential" => Record::Credential(name.to_owned(), Some(of(value)?)),
        "grant" => Record::Grant(name.to_owned(), Some(of(value)?)),
        "person_uid" => Record::PersonUid(name.to_owned(), of(value)?),
        "revoked_credential" => {
            Record::Revocation(Revoked::Credential(name.to_owned()), Some(of(value)?))
        }
        "revoked_rights" => Record::Revocation(Revoked::Rights(name.to_owned()), Some(of(value)?)),
        "secret" => {
            let (owner, name) = name.rsplit_once('/').ok_or("the key names no owner")?;
            let id = SecretId { owner: owner.to_owned(), name: name.to_owned() };
            Record::Secret(id, Some(of(value)?))
        }
        "role" => {
            let StoredRole { weight_milli, opportunistic, gpu_shares } = of(value)?;
            Record::Role { name: name.to_owned(), weight_milli, opportunistic, gpu_shares }
        }
        "quota" => Record::Quota(name.to_owned(), read_quota(value)?),
        "limit" => read_limit(name, value)?,
        _ if kind == "job" || kind.starts_with("job_") => {
            let json = str::from_utf8(value).map_err(|error| error.to_string())?;
            Record::Job(key.to_owned(), Some(json.into()))
        }
        _ => return Err("it is no kind of record".to_owned()),
    })
}

fn lending_scope(name: &str) -> Result<LendingScope, String> {
    Ok(match name.split_once('/') {
        None if name == "cluster" => LendingScope::Cluster,
        Some(("agent", agent)) => LendingScope::Agent(id(agent)?),
        Some(("role", role)) => LendingScope::Role(role.to_owned()),
        _ => return Err(format!("there is no switch for {name:?}")),
    })
}

fn id<T: FromStr<Err: ToString>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error: T::Err| error.to_string())
}

fn of<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    serde_json::from_slice(value).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::access::{Credential, Guest, Holder, Terms};
    use headroom_authorization::grant::Grant;
    use headroom_types::ids::AgentId;

    fn comes_back(record: Record) {
        let value = record.value().expect("it has a value");
        assert_eq!(Record::read(&record.key(), &value), Ok(record));
    }

    #[test]
    fn what_operators_decided_comes_back() {
        let id = AgentId::from_number(7);
        let drain = Drain { max_grace: Some(Duration::from_secs(9)), mark_gone: true };
        for standing in [
            Standing::Deactivated,
            Standing::Draining(drain),
            Standing::Drained(Drain::default()),
            Standing::Gone,
        ] {
            comes_back(Record::Standing(id, standing));
        }
        assert_eq!(Record::Standing(id, Standing::Active).value(), None);
        for scope in [LendingScope::Agent(id), LendingScope::Role("a/b".into())] {
            comes_back(Record::Lending(scope.clone(), LendingMode::Off));
            assert_eq!(Record::Lending(scope, LendingMode::On).value(), None);
        }
        for mode in [LendingMode::Off, LendingMode::Shadow, LendingMode::On] {
            comes_back(Record::Lending(LendingScope::Cluster, mode));
        }
        let machines = vec![MachineId::new("a", ""), MachineId::new("b", "10.0.0.1")];
        let unavailability = Unavailability { start_ns: 5, duration_ns: Some(7) };
        let down = machines[1..].iter().cloned().collect();
        let windows = vec![Window { machines, unavailability }];
        let maintenance = Maintenance::new(windows, down);
        comes_back(Record::Maintenance(0, maintenance.clone()));
        comes_back(Record::Maintenance(7, maintenance));
        comes_back(Record::Removed([7, 9].into()));
        let resources = Amounts::of(4_000, u64::MAX).with_gpus(u64::MAX);
        let limit = Limit { resources, max_time: Some(Duration::from_secs(9)), max_jobs: Some(3) };
        for scope in
            [LimitScope::Role("a/b".into()), LimitScope::User("ann".into()), LimitScope::EachUser]
        {
            comes_back(Record::Limit { scope, limit: Some(limit), time_set_unix_ms: Some(7) });
        }
        comes_back(Record::Closing(Closing::Closed, "print".to_owned()));
        let holder = Holder::Node { hostname: "n".to_owned(), agent: Some(id) };
        let credential = Credential {
            holder,
            until_s: None,
            by: "root".to_owned(),
            since_s: 7,
            listen: "[::1]:1".to_owned(),
        };
        comes_back(Record::Credential("print".to_owned(), Some(credential.clone())));
        let guest = Guest::Person("alice".to_owned());
        let holder = Holder::Guest { guest, terms: Terms { count: 3, used: 1, lend_only: true } };
        let credential = Credential { holder, until_s: Some(9), ..credential };
        comes_back(Record::Credential("print".to_owned(), Some(credential)));
        let grant = Grant { viewer: true, roles: vec!["a/b".to_owned()], ..Grant::default() };
        comes_back(Record::Grant("alice".to_owned(), Some(grant.into())));
        comes_back(Record::PersonUid("a/b".to_owned(), 2_100_000_007));
        comes_back(Record::Revocation(Revoked::Credential("print".to_owned()), Some(9)));
        comes_back(Record::Revocation(Revoked::Rights("a/b".to_owned()), Some(9)));
        let id = SecretId { owner: "a/b".to_owned(), name: "KEY".to_owned() };
        let secret = headroom_types::secrets::SealedSecret { sealed: "text".into(), since_s: 9 };
        comes_back(Record::Secret(id, Some(secret)));
    }

    #[test]
    fn quotas_are_stored_by_name() {
        let limit = Amounts::of(4_500, u64::MAX).with_gpus(u64::MAX);
        let quota = Quota { guarantee: Amounts::of(1_001, 2_000), limit };
        let record = Record::Quota("a/b".to_owned(), quota);
        let value = record.value().expect("it has a value");
        let text = String::from_utf8_lossy(&value);
        assert_eq!(
            text,
            r#"{"guarantee":{"cpus":1.001,"mem":2.0},"limit":{"cpus":4.5,"disk":0.0}}"#
        );
        comes_back(record);
        let odd = br#"{"guarantee":{"cpus":1},"limit":{"tpus":4}}"#.as_slice();
        assert!(Record::read("quota/a", odd).is_err(), "an unknown kind is an error");
    }

    #[test]
    fn frameworks_and_lost_nodes_come_back() {
        let roles = vec!["web".to_owned(), "db/a".to_owned()];
        let info = FrameworkInfo { roles, accepts_revocable: true, ..FrameworkInfo::default() };
        comes_back(Record::Framework("F1-7".parse().expect("an ID"), Box::new(info)));
        let lender = super::super::KnownAgent { lends_only: true, .."n1".into() };
        comes_back(Record::LostAgent(AgentId::from_number(7), Some(lender)));
    }
}
