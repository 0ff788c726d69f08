//! Prints the data of `top` once, as tables or as a line of JSON.

use headroom_proto::v1::Cluster;

use super::rows::{NODE_HEADINGS, Snapshot, Sort, TASK_HEADINGS, node_cells, task_cells};
use crate::failure::Failure;
use crate::render::output::{Output, Tone};
use crate::render::table::{self, Column};

pub(crate) fn print(cluster: &Cluster, output: Output) -> Result<(), Failure> {
    let mut snapshot = Snapshot::of(cluster);
    snapshot.sort(Sort::Name, false);
    if output.json {
        return output.json(&snapshot);
    }
    let nodes = snapshot.nodes.iter().map(|node| node_cells(node).to_vec());
    output.line(list(&NODE_HEADINGS, nodes, output))?;
    if snapshot.tasks.is_empty() {
        return output.line("\nno tasks");
    }
    let tasks = snapshot.tasks.iter().map(|task| task_cells(task).to_vec());
    output.line(format!("\n{}", list(&TASK_HEADINGS, tasks, output)))
}

/// The last columns leave a narrow terminal first.
fn list(
    headings: &[&'static str],
    rows: impl Iterator<Item = Vec<String>>,
    output: Output,
) -> String {
    let column = |(rank, heading): (u8, &&'static str)| match rank {
        0 => Column::name(heading, 16, 0),
        _ if *heading == "NODE" => Column::name(heading, 8, rank),
        _ => Column::number(heading, rank),
    };
    let columns: Vec<_> = (0..).zip(headings).map(column).collect();
    let tone = |column: usize| if column == 0 { Tone::Strong } else { Tone::Plain };
    let rows = rows.map(|row| {
        row.into_iter().enumerate().map(|(column, text)| (text, tone(column))).collect()
    });
    table::print(&columns, rows.collect(), table::room(), output)
}
