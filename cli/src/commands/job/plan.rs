//! Prints a project: a line for each service, and below what the files say in vain.

use headroom_compose::file::{Amounts, Condition, Ignored, Port, Project, Scale, Service};
use headroom_types::resources::MIB;

use crate::amount;
use crate::render::output::{self, Output, Tone};
use crate::render::table::{self, Column, Item};

/// A service can have a thousand ports. The others are in the JSON.
const MAX_PORTS: usize = 4;

/// The highest rank leaves a narrow terminal first.
const COLUMNS: [Column; 7] = [
    Column::name("SERVICE", 12, 0),
    Column::sentence("AFTER", 12, 1),
    Column::sentence("PORTS", 10, 2),
    Column::number("COUNT", 3),
    Column::number("CPUS", 4),
    Column::number("MEMORY", 4),
    Column::name("IMAGE", 12, 5),
];

pub(super) fn print(project: &Project, output: Output) -> String {
    let is_selected = |service: &&Service| {
        project.selected.is_empty() || project.selected.contains(&service.name)
    };
    let rows = project.services.iter().filter(is_selected).map(|it| row(it).to_vec()).collect();
    let table = table::print(&COLUMNS, rows, table::room(), output);
    [vec![table], remarks(project)].concat().join("\n\n")
}

/// Names on standard error what the files say in vain.
pub(super) fn warn(project: &Project) {
    remarks(project).into_iter().for_each(output::note);
}

fn remarks(project: &Project) -> Vec<String> {
    let mut remarks = project.warnings.clone();
    if !project.ignored.is_empty() {
        let lines: String = project.ignored.iter().map(ignored).collect();
        remarks.push(format!("Headroom does not read:{lines}"));
    }
    if !project.blank.is_empty() {
        remarks.push(format!("Variables without a value: {}", project.blank.join(", ")));
    }
    remarks
}

fn ignored(key: &Ignored) -> String {
    let more = match key.times {
        1 => String::new(),
        times => format!(" and {} more", times - 1),
    };
    format!("\n  {}  {}:{}{more}  ({})", key.key, key.file, key.line, key.reason)
}

fn row(service: &Service) -> [Item; COLUMNS.len()] {
    let plain = |text: String| (text, Tone::Plain);
    let scale = match service.scale {
        Scale::Replicas(count) => count.to_string(),
        Scale::EachNode => "each node".to_owned(),
    };
    // What is reserved, or else the limit.
    let amount = |of: fn(&Amounts) -> Option<u64>| of(&service.requests).or(of(&service.limits));
    let cpus = amount(|amounts| amounts.cpus_milli);
    let memory = amount(|amounts| amounts.memory_bytes);
    [
        (service.name.clone(), Tone::Strong),
        plain(after(service)),
        plain(ports(&service.ports)),
        plain(scale),
        plain(cpus.map(|milli| amount::cpus(milli as f64 / 1e3)).unwrap_or_default()),
        plain(memory.map(|bytes| amount::memory(bytes as f64 / MIB)).unwrap_or_default()),
        plain(match (&service.process, &service.image) {
            (Some(_), _) => "(a process)".to_owned(),
            (None, image) => image.clone().unwrap_or_else(|| "(built)".to_owned()),
        }),
    ]
}

/// `db is healthy, cache`
fn after(service: &Service) -> String {
    let needed = service.depends_on.iter().map(|needed| match needed.condition {
        Condition::Started => needed.service.clone(),
        Condition::Healthy => format!("{} is healthy", needed.service),
        Condition::Completed => format!("{} has ended", needed.service),
    });
    needed.collect::<Vec<_>>().join(", ")
}

/// `8080:80, 53:53/udp`
fn ports(ports: &[Port]) -> String {
    let print = |port: &Port| {
        let address = port.address.iter().map(|address| format!("{address}:"));
        let published = port.published.iter().map(|ports| match ports.first == ports.last {
            true => format!("{}:", ports.first),
            false => format!("{}-{}:", ports.first, ports.last),
        });
        let protocol = match port.protocol.as_str() {
            "tcp" => String::new(),
            other => format!("/{other}"),
        };
        address.chain(published).collect::<String>() + &format!("{}{protocol}", port.target)
    };
    some(&ports.iter().map(print).collect::<Vec<_>>(), MAX_PORTS)
}

/// The first texts of a list, and how many more there are.
pub(super) fn some(list: &[String], limit: usize) -> String {
    let mut shown = list.iter().take(limit).cloned().collect::<Vec<_>>();
    if list.len() > limit {
        shown.push(format!("{} more", list.len() - limit));
    }
    shown.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::job::tests::project;

    #[test]
    fn a_plan() {
        let text = "services:\n  web:\n    image: nginx\n    ports: ['8080:80', '127.0.0.1:53:53/udp', '1-5']\n    \
                    depends_on: {db: {condition: service_healthy}}\n    cpuset: 0\n  db:\n    image: postgres:$TAG\n    \
                    mem_limit: 512m\n    cpus: 0.5\n    cpuset: 0\n";
        let project = project(text);
        let output = Output { json: false, color: false, color_errors: false };
        let expected = "\
SERVICE  AFTER          PORTS                                       COUNT  CPUS   MEMORY  IMAGE
db                                                                      1   0.5  512 MiB  postgres:
web      db is healthy  8080:80, 127.0.0.1:53:53/udp, 1, 2, 3 more      1                 nginx

Headroom does not read:
  cpuset  compose.yaml:11 and 1 more  (the container may use every CPU; limit it with `cpus`)

Variables without a value: TAG";
        assert_eq!(print(&project, output), expected);
    }
}
