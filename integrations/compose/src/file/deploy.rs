//! How many instances a service has, what each needs, and where it may run.

use super::{
    error::Error,
    fields::{Fields, Unread},
    gpus,
    health::{self, COUNT, DURATION},
    project::{Amounts, Gpus, Restart, Scale, UpdateOrder},
    quantity::{bytes, milli, milliseconds},
};

const CPUS: &str = "a number of CPUs, such as 0.5";
pub(super) const MEMORY: &str = "a size, such as 512m";
/// The kernel's default, of which `cpu_quota` is a part.
const CPU_PERIOD_US: i64 = 100_000;

pub(super) struct Deploy {
    pub(super) scale: Scale,
    pub(super) requests: Amounts,
    pub(super) limits: Amounts,
    pub(super) pids_limit: Option<u32>,
    pub(super) gpus: Option<Gpus>,
    pub(super) update_order: Option<UpdateOrder>,
    pub(super) update_parallelism: Option<u32>,
    pub(super) update_delay_ms: Option<u64>,
    pub(super) max_per_node: Option<u32>,
    pub(super) restart: Option<Restart>,
    pub(super) constraints: Vec<String>,
}

pub(super) fn read(service: &mut Fields, unread: &mut Unread) -> Result<Deploy, Error> {
    let mut deploy = beside(service, unread)?;
    let Some(mut fields) = service.below("deploy", "deploy.")? else { return Ok(deploy) };
    let replicas = fields.parsed("replicas", COUNT, |text| text.parse().ok())?;
    deploy.scale = replicas.map_or(deploy.scale, Scale::Replicas);
    if fields.parsed("mode", "replicated or global", is_global)?.unwrap_or_default() {
        deploy.scale = Scale::EachNode;
    }
    if let Some(resources) = fields.below("resources", "deploy.resources.")? {
        self::resources(resources, &mut deploy, unread)?;
    }
    deploy.restart = health::policy(&mut fields, unread)?.or(deploy.restart);
    if let Some(mut placement) = fields.below("placement", "deploy.placement.")? {
        deploy.constraints = placement.texts("constraints")?;
        deploy.max_per_node = health::count(&mut placement, "max_replicas_per_node")?;
        placement.close(unread);
    }
    if let Some(mut update) = fields.below("update_config", "deploy.update_config.")? {
        deploy.update_parallelism =
            update.parsed("parallelism", COUNT, |text| text.parse().ok())?;
        deploy.update_delay_ms = update.parsed("delay", DURATION, milliseconds)?;
        deploy.update_order = update_order(update, unread)?;
    }
    fields.close(unread);
    Ok(deploy)
}

/// The older keys, which stand beside `deploy`.
fn beside(service: &mut Fields, unread: &mut Unread) -> Result<Deploy, Error> {
    let mut micros = |key| service.parsed(key, "microseconds", |text| text.parse::<i64>().ok());
    let (quota, period) = (micros("cpu_quota")?, micros("cpu_period")?.filter(|us| *us > 0));
    let quota = quota.map(|us| us.saturating_mul(1_000) / period.unwrap_or(CPU_PERIOD_US));
    let quota = quota.and_then(|milli| u64::try_from(milli).ok()).filter(|milli| *milli > 0);
    let limits = Amounts {
        cpus_milli: amount(service, "cpus", CPUS, milli)?.or(quota),
        memory_bytes: amount(service, "mem_limit", MEMORY, bytes)?,
    };
    let memory_bytes = amount(service, "mem_reservation", MEMORY, bytes)?;
    let replicas = service.parsed("scale", COUNT, |text| text.parse().ok())?;
    Ok(Deploy {
        scale: Scale::Replicas(replicas.unwrap_or(1)),
        requests: Amounts { cpus_milli: None, memory_bytes },
        limits,
        pids_limit: pids(service, "pids_limit")?,
        gpus: gpus::of_service(service, unread)?,
        restart: health::restart(service)?,
        update_order: None,
        update_parallelism: None,
        update_delay_ms: None,
        max_per_node: None,
        constraints: Vec::new(),
    })
}

fn resources(mut fields: Fields, deploy: &mut Deploy, unread: &mut Unread) -> Result<(), Error> {
    if let Some(mut reserved) = fields.below("reservations", "deploy.resources.reservations.")? {
        let path = "deploy.resources.reservations.devices.";
        deploy.gpus =
            gpus::requests(reserved.list("devices")?, path, unread)?.or(deploy.gpus.take());
        deploy.requests = amounts(reserved, deploy.requests, unread)?;
    }
    if let Some(mut limits) = fields.below("limits", "deploy.resources.limits.")? {
        deploy.pids_limit = pids(&mut limits, "pids")?.or(deploy.pids_limit);
        deploy.limits = amounts(limits, deploy.limits, unread)?;
    }
    fields.close(unread);
    Ok(())
}

fn update_order(mut fields: Fields, unread: &mut Unread) -> Result<Option<UpdateOrder>, Error> {
    // Headroom does that in any case.
    fields.skip_if("failure_action", |action| action == "rollback");
    let order = fields.parsed("order", "start-first or stop-first", |text| match text {
        "start-first" => Some(UpdateOrder::StartFirst),
        "stop-first" => Some(UpdateOrder::StopFirst),
        _ => None,
    })?;
    fields.close(unread);
    Ok(order)
}

/// For Docker, 0 and -1 mean that there is no limit.
pub(super) fn amount(
    fields: &mut Fields,
    key: &str,
    expected: &'static str,
    parse: fn(&str) -> Option<u64>,
) -> Result<Option<u64>, Error> {
    fields.skip_if(key, |text| text == "-1");
    Ok(fields.parsed(key, expected, parse)?.filter(|amount| *amount > 0))
}

fn pids(fields: &mut Fields, key: &str) -> Result<Option<u32>, Error> {
    let limit = amount(fields, key, COUNT, |text| text.parse().ok())?;
    Ok(limit.map(|limit| u32::try_from(limit).unwrap_or(u32::MAX)))
}

fn is_global(mode: &str) -> Option<bool> {
    match mode {
        "replicated" | "replicated-job" => Some(false),
        "global" | "global-job" => Some(true),
        _ => None,
    }
}

fn amounts(mut fields: Fields, older: Amounts, unread: &mut Unread) -> Result<Amounts, Error> {
    let amounts = Amounts {
        cpus_milli: amount(&mut fields, "cpus", CPUS, milli)?.or(older.cpus_milli),
        memory_bytes: amount(&mut fields, "memory", MEMORY, bytes)?.or(older.memory_bytes),
    };
    fields.close(unread);
    Ok(amounts)
}
