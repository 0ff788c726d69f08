//! `headroom frameworks` and `headroom teardown`.

use clap::Args;
use headroom_proto::v1::{FrameworkState, TeardownFrameworkRequest};
use serde::Serialize;
use tonic::{Code, Status};

use crate::client::{Client, Subject, Translate as _};
use crate::commands::roles::percent;
use crate::failure::Failure;
use crate::render::json::FrameworkRecord;
use crate::render::output::{Output, Tone};
use crate::render::table::{self, Column, Item};

#[derive(Serialize)]
struct Listing {
    frameworks: Vec<FrameworkRecord>,
}

pub(crate) async fn frameworks(client: &Client, output: Output) -> Result<(), Failure> {
    let mut frameworks = client.cluster(false).await?.frameworks;
    frameworks.sort_by(|a, b| a.name.cmp(&b.name).then(a.framework_id.cmp(&b.framework_id)));
    if output.json {
        let frameworks = frameworks.iter().map(FrameworkRecord::from).collect();
        return output.json(&Listing { frameworks });
    }
    if frameworks.is_empty() {
        return output.line("no frameworks; `headroom run -- echo hello` makes one for a moment");
    }
    let rows = frameworks.iter().map(|framework| row(framework).to_vec()).collect();
    output.line(table::print(&COLUMNS, rows, table::room(), output))
}

/// The highest rank leaves a narrow terminal first.
const COLUMNS: [Column; 8] = [
    Column::word("FRAMEWORK", 0),
    Column::name("NAME", 12, 0),
    Column::name("ROLE", 6, 3),
    Column::word("STATE", 1),
    Column::number("TASKS", 2),
    Column::number("WAITING", 2),
    Column::number("OFFERS", 5),
    Column::number("SHARE", 4),
];

fn row(framework: &FrameworkState) -> [Item; COLUMNS.len()] {
    let plain = |text: String| (text, Tone::Plain);
    let (word, tone) = state(framework);
    [
        (framework.framework_id.clone(), Tone::Strong),
        plain(framework.name.clone()),
        plain(framework.role.clone()),
        (word.to_owned(), tone),
        plain(framework.tasks.to_string()),
        plain(framework.wanted.to_string()),
        plain(framework.offers.to_string()),
        plain(percent(framework.dominant_share)),
    ]
}

fn state(framework: &FrameworkState) -> (&'static str, Tone) {
    match (framework.connected, framework.suppressed) {
        (false, _) => ("away", Tone::Attention),
        (true, true) => ("wants no offers", Tone::Faint),
        (true, false) => ("connected", Tone::Good),
    }
}

/// Remove a framework and kill its tasks
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom frameworks                 find the id
  headroom teardown F45057-3")]
pub(crate) struct TeardownArgs {
    /// Framework ID, or its name if that is unique
    #[arg(value_name = "FRAMEWORK")]
    framework: String,
}

pub(crate) async fn teardown(
    args: &TeardownArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let cluster = client.cluster(false).await?;
    let framework_id = find(&cluster.frameworks, &args.framework)?;
    let answer = client
        .operator()
        .teardown_framework(TeardownFrameworkRequest { framework_id: framework_id.clone() })
        .await;
    let subject = Subject::Framework(&args.framework);
    answer.map_err(|e| match e.code() {
        // A text that is no valid id is no existing name either.
        Code::InvalidArgument => client.failure("", &Status::not_found(""), subject),
        _ => client.failure("cannot tear the framework down", &e, subject),
    })?;
    let record = serde_json::json!({ "framework_id": framework_id, "torn_down": true });
    output.either(&record, || format!("{framework_id} was torn down, its tasks are being killed"))
}

/// Finds a framework by its id or by a unique name, so that a guess never tears down the wrong one.
fn find(frameworks: &[FrameworkState], wanted: &str) -> Result<String, Failure> {
    if frameworks.iter().any(|f| f.framework_id == wanted) {
        return Ok(wanted.into());
    }
    let mut named = frameworks.iter().filter(|f| f.name == wanted);
    match (named.next(), named.count()) {
        (Some(one), 0) => Ok(one.framework_id.clone()),
        (Some(_), more) => Err(Failure::Call {
            action: "cannot tear the framework down",
            message: format!("{} frameworks are named {wanted:?}; give the id instead", more + 1),
        }),
        // The allocator can know more frameworks than the listing has, so it decides.
        (None, _) => Ok(wanted.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_counts_only_when_it_is_one() {
        let framework = |id: &str, name: &str| FrameworkState {
            framework_id: id.into(),
            name: name.into(),
            ..Default::default()
        };
        let all = [framework("1", "web"), framework("2", "batch"), framework("3", "batch")];
        assert_eq!(find(&all, "web").expect("one"), "1");
        assert_eq!(find(&all, "3").expect("id"), "3");
        assert_eq!(find(&all, "gone").expect("passed on"), "gone");
        assert!(find(&all, "batch").expect_err("two").to_string().contains("2 frameworks"));
    }
}
