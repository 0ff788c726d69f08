//! `headroom limit`: limits of users and roles on resources, run time and live jobs.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use headroom_proto::v1::{
    Limit, LimitRecord, LimitScope, LimitValues, ListLimitsRequest, RemoveLimitRequest,
    SetLimitRequest, limit_scope::Scope,
};
use serde::Serialize;
use tonic::Code;

use crate::client::Client;
use crate::duration;
use crate::failure::Failure;
use crate::quantities::{self, Quantities};
use crate::render::json::{Amounts, ByKind, amounts};
use crate::render::output::{Output, Tone, cell, note};

/// Show and set the limits of users and roles, which count lent resources too
#[derive(Debug, Args)]
pub(crate) struct LimitArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List limits, and what counts towards them now
    List,
    Set(SetArgs),
    Remove(RemoveArgs),
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct ScopeArgs {
    /// For this user, in all roles together
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// For this role and its subroles together
    #[arg(long, value_name = "ROLE")]
    role: Option<String>,
    /// For every user separately, unless their own limit says otherwise
    #[arg(long)]
    each_user: bool,
}

/// Set a limit; what you leave out stays as it is
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("values").required(true).multiple(true))]
#[command(after_help = "\
Examples:
  headroom limit set --each-user --max-time 1d --max-jobs 1000
  headroom limit set --role students --resources cpus=40,memory=128GiB
  headroom limit set --user ann --max-time 7d")]
struct SetArgs {
    #[command(flatten)]
    scope: ScopeArgs,
    /// Maximum of guaranteed and lent resources together
    #[arg(long, value_name = "KIND=AMOUNT,...", group = "values")]
    resources: Option<Quantities>,
    /// Maximum run time of a task, and the time limit of jobs that state none
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive, group = "values")]
    max_time: Option<Duration>,
    /// Maximum number of live jobs and frameworks; an array is one job
    #[arg(long, value_name = "N", group = "values")]
    max_jobs: Option<u32>,
}

/// Remove a limit, or parts of it
#[derive(Debug, Args)]
struct RemoveArgs {
    #[command(flatten)]
    scope: ScopeArgs,
    /// Only the limit on resources
    #[arg(long)]
    resources: bool,
    /// Only the limit on run time
    #[arg(long)]
    max_time: bool,
    /// Only the limit on live jobs
    #[arg(long)]
    max_jobs: bool,
}

/// Null means no limit.
#[derive(Serialize)]
struct Row {
    /// `user`, `role` or `each_user`.
    scope: &'static str,
    name: Option<String>,
    resources: ByKind<Option<f64>>,
    max_time_ms: Option<u64>,
    max_jobs: Option<u32>,
    /// For `each_user`, this and the next field are the most that any one user has.
    held: Amounts,
    jobs: u32,
}

#[derive(Serialize)]
struct Listing {
    limits: Vec<Row>,
}

impl ScopeArgs {
    fn scope(&self) -> LimitScope {
        let scope = match (&self.user, &self.role) {
            (Some(user), _) => Scope::User(user.clone()),
            (_, Some(role)) => Scope::Role(role.clone()),
            (None, None) => Scope::EachUser(self.each_user),
        };
        LimitScope { scope: Some(scope) }
    }
}

impl From<&LimitRecord> for Row {
    fn from(record: &LimitRecord) -> Self {
        let (scope, name) = match record.scope.clone().and_then(|scope| scope.scope) {
            Some(Scope::User(name)) => ("user", Some(name)),
            Some(Scope::Role(name)) => ("role", Some(name)),
            Some(Scope::EachUser(_)) => ("each_user", None),
            None => ("unknown", None),
        };
        let values = record.values.unwrap_or_default();
        Self {
            scope,
            name,
            resources: ByKind(values.resources.unwrap_or_default().amounts()),
            max_time_ms: values.max_time_ms,
            max_jobs: values.max_jobs,
            held: amounts(record.held.as_ref()),
            jobs: record.jobs,
        }
    }
}

impl Row {
    /// Whom it is for.
    fn subject(&self) -> String {
        match &self.name {
            Some(name) => format!("{} {name}", self.scope),
            None => self.scope.replace('_', " "),
        }
    }
}

pub(crate) async fn limit(
    args: &LimitArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let changed = match &args.action {
        Action::List => return list(client, output).await,
        Action::Set(args) => set(args, client).await?,
        Action::Remove(args) => remove(args, client).await?,
    };
    let row = Row::from(&changed);
    output.either(&row, || {
        format!("{}: {}", row.subject(), describe(changed.values.unwrap_or_default()))
    })?;
    if !output.json && holds_too_much(&changed) {
        let held = quantities::resources(changed.held.as_ref());
        note(format_args!(
            "running tasks hold {held} now; they continue, and no further one starts above the limit"
        ));
    }
    Ok(())
}

async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let listed = client.limits().list_limits(ListLimitsRequest {}).await;
    let limits = listed
        .map_err(|status| client.error("cannot list the limits", &status))?
        .into_inner()
        .limits;
    if output.json {
        return output.json(&Listing { limits: limits.iter().map(Row::from).collect() });
    }
    if limits.is_empty() {
        return output.line("there are no limits; an operator sets one with `headroom limit set`");
    }
    let mut table = output.table(&["FOR", "RESOURCES", "MAX TIME", "MAX JOBS", "HOLDS", "JOBS"]);
    for record in &limits {
        let row = Row::from(record);
        let values = record.values.unwrap_or_default();
        let or_dash = |text: Option<String>| cell(text.as_deref().unwrap_or("-"), Tone::Plain);
        let most = if row.name.is_none() && row.jobs > 0 { "up to " } else { "" };
        let tone = if holds_too_much(record) { Tone::Attention } else { Tone::Plain };
        table.add_row([
            cell(row.subject(), Tone::Strong),
            cell(quantities::limit(values.resources.as_ref()), Tone::Plain),
            or_dash(row.max_time_ms.map(duration::print_millis)),
            or_dash(row.max_jobs.map(|count| count.to_string())),
            match quantities::resources(record.held.as_ref()).as_str() {
                "-" => cell("-", tone),
                held => cell(format!("{most}{held}"), tone),
            },
            cell(format!("{most}{}", row.jobs), Tone::Plain),
        ]);
    }
    output.line(table)
}

async fn set(args: &SetArgs, client: &Client) -> Result<LimitRecord, Failure> {
    let values = LimitValues {
        resources: args.resources.map(Limit::from),
        max_time_ms: args.max_time.map(duration::millis),
        max_jobs: args.max_jobs,
    };
    let request = SetLimitRequest { scope: Some(args.scope.scope()), values: Some(values) };
    let answer = client.limits().set_limit(request).await;
    Ok(answer.map_err(|status| client.error("cannot set the limit", &status))?.into_inner())
}

async fn remove(args: &RemoveArgs, client: &Client) -> Result<LimitRecord, Failure> {
    let RemoveArgs { resources, max_time, max_jobs, .. } = *args;
    let scope = Some(args.scope.scope());
    let request = RemoveLimitRequest { scope: scope.clone(), resources, max_time, max_jobs };
    match client.limits().remove_limit(request).await {
        Ok(answer) => Ok(answer.into_inner()),
        Err(status) if status.code() == Code::NotFound => {
            let name = Row::from(&LimitRecord { scope, ..LimitRecord::default() }).subject();
            Err(Failure::NotFound {
                kind: "limit",
                name,
                next: "`headroom limit list` lists them".into(),
            })
        }
        Err(status) => Err(client.error("cannot remove the limit", &status).into()),
    }
}

fn describe(values: LimitValues) -> String {
    let mut parts = Vec::new();
    parts.extend(values.resources.map(|resources| quantities::limit(Some(&resources))));
    parts.extend(
        values.max_time_ms.map(|ms| format!("a run time of {}", duration::print_millis(ms))),
    );
    parts.extend(values.max_jobs.map(|count| format!("{count} live jobs")));
    if parts.is_empty() {
        "no limit".to_owned()
    } else {
        format!("limited to {}", parts.join(", "))
    }
}

fn holds_too_much(record: &LimitRecord) -> bool {
    let limits = record.values.unwrap_or_default().resources.unwrap_or_default().amounts();
    let held = record.held.clone().unwrap_or_default().amounts();
    limits.into_iter().zip(held).any(|(limit, held)| limit.is_some_and(|limit| held > limit))
}
