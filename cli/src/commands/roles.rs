//! `headroom roles` and `headroom role`: shares and rights of roles.

use clap::{Args, Subcommand};
use headroom_proto::v1::{ResetRoleRequest, Role, SetRoleRequest};
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::render::json::RoleRecord;
use crate::render::output::{Output, Tone, cell, number};

/// Change a role
#[derive(Debug, Args)]
pub(crate) struct RoleArgs {
    #[command(subcommand)]
    change: RoleChange,
}

#[derive(Debug, Subcommand)]
enum RoleChange {
    Set(SetArgs),
    Reset(ResetArgs),
}

/// Create or update a role; omitted flags change nothing
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom role set web --weight 3              three times the share of a role of weight 1
  headroom role set batch --opportunistic true  its frameworks get lent resources without a request
  headroom role set batch --gpu-shares true     let its tasks share GPUs, as with --gpus 0.5")]
struct SetArgs {
    /// The role's name
    name: String,
    /// The weight of the role's fair share
    #[arg(long, value_parser = weight, required_unless_present_any = ["opportunistic", "gpu_shares"])]
    weight: Option<f64>,
    /// Whether its frameworks get lent resources without asking for them
    #[arg(long, value_name = "true|false")]
    opportunistic: Option<bool>,
    /// Whether its tasks may ask for a part of a GPU
    #[arg(long, value_name = "true|false")]
    gpu_shares: Option<bool>,
}

/// Reset a role to weight 1 and no rights
#[derive(Debug, Args)]
struct ResetArgs {
    /// The role's name
    name: String,
}

#[derive(Serialize)]
struct Listing {
    roles: Vec<RoleRecord>,
}

fn weight(text: &str) -> Result<f64, String> {
    const LIMIT: f64 = 1e6;
    match text.parse::<f64>() {
        Ok(weight) if weight > 0.0 && weight <= LIMIT => Ok(weight),
        Ok(_) => Err("must be more than 0 and at most 1,000,000".into()),
        Err(_) => Err("not a number".into()),
    }
}

pub(crate) async fn roles(client: &Client, output: Output) -> Result<(), Failure> {
    let mut roles = client.cluster(false).await?.roles;
    roles.sort_by(|a, b| a.name.cmp(&b.name));
    if output.json {
        return output.json(&Listing { roles: roles.iter().map(RoleRecord::from).collect() });
    }
    if roles.is_empty() {
        return output
            .line("no roles yet; a framework's subscription or `headroom role set` makes one");
    }
    let mut table =
        output.table(&["ROLE", "WEIGHT", "SHARE", "FRAMEWORKS", "GETS LENT", "SHARES GPUS"]);
    for role in &roles {
        table.add_row([
            cell(&role.name, Tone::Strong),
            number(role.weight),
            number(percent(role.dominant_share)),
            number(role.frameworks),
            cell(if role.opportunistic { "always" } else { "on request" }, Tone::Plain),
            cell(if role.gpu_shares { "yes" } else { "no" }, Tone::Plain),
        ]);
    }
    output.line(table)
}

/// The dominant share: the role's share of its scarcest resource in the cluster.
pub(crate) fn percent(share: f64) -> String {
    format!("{:.1}%", share * 100.0)
}

pub(crate) async fn role(args: &RoleArgs, client: &Client, output: Output) -> Result<(), Failure> {
    match &args.change {
        RoleChange::Set(args) => set(args, client, output).await,
        RoleChange::Reset(args) => reset(args, client, output).await,
    }
}

async fn set(args: &SetArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let request = SetRoleRequest {
        name: args.name.clone(),
        weight: args.weight,
        opportunistic: args.opportunistic,
        gpu_shares: args.gpu_shares,
    };
    let answer = client.operator().set_role(request).await;
    let role = answer
        .map_err(|e| client.failure("cannot set the role", &e, Subject::Role(&args.name)))?
        .into_inner();
    output.either(&RoleRecord::from(&role), || sentence(&role))
}

fn sentence(role: &Role) -> String {
    let when = if role.opportunistic { "always" } else { "on request" };
    let gpus = if role.gpu_shares { ", may share GPUs" } else { "" };
    format!("role {}: weight {}, gets lent resources {when}{gpus}", role.name, role.weight)
}

async fn reset(args: &ResetArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let request = ResetRoleRequest { name: args.name.clone() };
    let answer = client.operator().reset_role(request).await;
    answer.map_err(|e| client.failure("cannot reset the role", &e, Subject::Role(&args.name)))?;
    let record = serde_json::json!({ "name": args.name, "reset": true });
    // The allocator's settings file may give it something else.
    let roles = client.cluster(false).await?.roles;
    let role = roles.iter().find(|role| role.name == args.name);
    output.either(&record, || match role {
        Some(role) => format!("{}, as without a change by an operator", sentence(role)),
        None => format!("role {}: back to weight 1 and no rights", args.name),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_are_positive_and_finite() {
        assert_eq!(weight("2.5"), Ok(2.5));
        for text in ["0", "-1", "NaN", "inf", "1e7", "much"] {
            assert!(weight(text).is_err(), "{text} was taken");
        }
    }
}
