//! What makes a container an instance of its service, and whether it is replaced start-first.

use crate::file::{MountSource, Project, Service, UpdateOrder};
use headroom_proto::v1::{Overlap, ServiceInstance};

use super::spreading;

pub fn of(project: &Project, service: &Service, number: u32) -> ServiceInstance {
    let volumes = spreading::volumes(service).filter_map(|key| project.volumes.get(key));
    // Only the file can know that two containers at once do no harm: a scheduler would run each job twice.
    let overlap = match (service.update_order, obstacle(project, service)) {
        (Some(UpdateOrder::StartFirst), None) => Overlap::Always,
        _ => Overlap::Unspecified,
    };
    ServiceInstance {
        used_volumes: None,
        saved_files_key: String::new(),
        project: project.name.clone(),
        service: service.name.clone(),
        number,
        overlap: overlap.into(),
        shared_volumes: volumes.filter(|it| it.external).map(|it| it.name.clone()).collect(),
    }
}

/// Sentences about services that ask for `start-first` in vain.
pub fn warnings(project: &Project) -> impl Iterator<Item = String> {
    let asking =
        project.services.iter().filter(|it| it.update_order == Some(UpdateOrder::StartFirst));
    asking.filter_map(|service| {
        let why = obstacle(project, service)?;
        Some(format!("{} is replaced stop-first, despite its update_config: {why}", service.name))
    })
}

/// Why two containers of the service can't run at once.
fn obstacle(project: &Project, service: &Service) -> Option<&'static str> {
    let writes = |wanted: fn(&MountSource) -> bool| {
        service.mounts.iter().any(|it| !it.read_only && wanted(&it.source))
    };
    let has_fixed_port = service.ports.iter().any(|port| port.published.is_some());
    let obstacles = [
        (service.process.is_some(), "it has no image"),
        (
            has_fixed_port || service.network_mode.as_deref() == Some("host"),
            "it has ports of the node",
        ),
        (
            writes(|source| matches!(source, MountSource::Volume(_) | MountSource::Anonymous)),
            "it writes a volume",
        ),
        (
            project.needs_stop_first(service),
            "it has a container name, a fixed address, or a shared namespace",
        ),
    ];
    obstacles.into_iter().find_map(|(holds, why)| holds.then_some(why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::project;

    #[test]
    fn a_replacement_is_start_first_only_on_request_and_if_ports_and_data_allow_it() {
        let first = "deploy: {update_config: {order: start-first}}";
        for (keys, expected, warns) in [
            ("volumes: ['./conf:/c:ro', 'data:/d:ro']".to_owned(), Overlap::Unspecified, false),
            (
                "deploy: {update_config: {order: stop-first}}".to_owned(),
                Overlap::Unspecified,
                false,
            ),
            ("volumes: ['./data:/d']".to_owned(), Overlap::Unspecified, false),
            (format!("volumes: ['./logs:/l'], {first}"), Overlap::Always, false),
            (format!("volumes: ['data:/d'], {first}"), Overlap::Unspecified, true),
            (format!("ports: ['80:80'], {first}"), Overlap::Unspecified, true),
        ] {
            let project =
                project(&format!("services:\n  web: {{image: i, {keys}}}\nvolumes: {{data: }}\n"));
            let overlap = of(&project, &project.services[0], 1).overlap();
            assert_eq!((overlap, warnings(&project).count() == 1), (expected, warns), "{keys}");
        }
    }
}
