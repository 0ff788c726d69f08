//! The start order of services.

use super::project::Service;
use std::collections::BTreeMap;

/// Sorts services by stage and name. If some wait for each other, returns their names.
pub(super) fn sort(mut services: Vec<Service>) -> Result<Vec<Service>, Vec<String>> {
    let mut stages: BTreeMap<String, usize> = BTreeMap::new();
    let mut waiting: Vec<_> = services.iter().collect();
    let mut stage = 0;
    while !waiting.is_empty() {
        let is_ready = |service: &&Service| {
            service.depends_on.iter().all(|needed| stages.contains_key(&needed.service))
        };
        let (ready, others): (Vec<_>, Vec<_>) =
            waiting.iter().partition(|service| is_ready(service));
        if ready.is_empty() {
            return Err(circle(&others));
        }
        stages.extend(ready.iter().map(|service| (service.name.clone(), stage)));
        waiting = others;
        stage += 1;
    }
    for service in &mut services {
        service.stage = stages[&service.name];
    }
    services.sort_by(|a, b| (a.stage, &a.name).cmp(&(b.stage, &b.name)));
    Ok(services)
}

/// A circle among services that all wait for another one of them.
fn circle(waiting: &[&Service]) -> Vec<String> {
    let next = |name: &str| {
        let service = waiting.iter().find(|service| service.name == name)?;
        let needed = service.depends_on.iter().map(|needed| &needed.service);
        needed.into_iter().find(|needed| waiting.iter().any(|service| service.name == **needed))
    };
    let mut path: Vec<String> =
        waiting.first().map(|service| service.name.clone()).into_iter().collect();
    while let Some(needed) = path.last().and_then(|name| next(name)) {
        let start = path.iter().position(|name| name == needed);
        path.push(needed.clone());
        if let Some(start) = start {
            return path.split_off(start);
        }
    }
    path
}
