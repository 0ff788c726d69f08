//! `headroom quota`: guarantees and limits of roles.

use clap::{Args, Subcommand};
use headroom_proto::v1::{Limit, Resources, Role, SetQuotaRequest};
use serde::Serialize;
use tonic::Code;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::quantities::{self, Quantities};
use crate::render::json::{Amounts, ByKind, amounts};
use crate::render::output::{Output, Tone, cell, note};

const WITHOUT_LENT: &str = "a quota leaves lent resources out; `headroom limit` counts guaranteed and lent resources together";

/// Show and set the guarantees and limits of roles, which leave lent resources out
#[derive(Debug, Args)]
pub(crate) struct QuotaArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List quotas, and how much of them is allocated
    List,
    Set(SetArgs),
    Remove(RemoveArgs),
}

/// Set a role's quota; resources that you leave out have neither guarantee nor limit
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom quota set web --guarantee cpus=8,memory=32GiB
  headroom quota set batch --limit cpus=20,gpus=2
  headroom quota set eng --guarantee cpus=8 --limit cpus=16,memory=64GiB")]
struct SetArgs {
    /// The role's name
    role: String,
    /// Resources that are kept free for the role
    #[arg(long, value_name = "KIND=AMOUNT,...", required_unless_present = "limit")]
    guarantee: Option<Quantities>,
    /// Maximum for the role and its subroles together, without lent resources; `headroom limit` counts those too
    #[arg(long, value_name = "KIND=AMOUNT,...")]
    limit: Option<Quantities>,
    /// Set the guarantee even if all guarantees together exceed the cluster's capacity
    #[arg(long, requires = "guarantee")]
    force: bool,
}

/// Remove a role's quota
#[derive(Debug, Args)]
struct RemoveArgs {
    /// The role's name
    role: String,
}

#[derive(Serialize)]
struct QuotaRecord {
    role: String,
    guarantee: Amounts,
    /// Null means no limit.
    limit: ByKind<Option<f64>>,
    consumed: Amounts,
}

#[derive(Serialize)]
struct Listing {
    quotas: Vec<QuotaRecord>,
}

impl From<&Role> for QuotaRecord {
    fn from(role: &Role) -> Self {
        QuotaRecord {
            role: role.name.clone(),
            guarantee: amounts(role.guarantee.as_ref()),
            limit: ByKind(role.limit.unwrap_or_default().amounts()),
            consumed: amounts(role.consumed.as_ref()),
        }
    }
}

pub(crate) async fn quota(
    args: &QuotaArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    match &args.action {
        Action::List => list(client, output).await,
        Action::Set(args) => set(args, client, output).await,
        Action::Remove(args) => remove(&args.role, client, output).await,
    }
}

async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let mut roles = client.cluster(false).await?.roles;
    roles.retain(|role| role.guarantee.is_some() || role.limit.is_some());
    roles.sort_by(|a, b| a.name.cmp(&b.name));
    if output.json {
        return output.json(&Listing { quotas: roles.iter().map(QuotaRecord::from).collect() });
    }
    if roles.is_empty() {
        return output.line("no role has a quota; `headroom quota set` gives one");
    }
    let mut table = output.table(&["ROLE", "GUARANTEED", "LIMIT", "HOLDS"]);
    for role in &roles {
        table.add_row([
            cell(&role.name, Tone::Strong),
            cell(quantities::resources(role.guarantee.as_ref()), Tone::Plain),
            cell(quantities::limit(role.limit.as_ref()), Tone::Plain),
            cell(quantities::resources(role.consumed.as_ref()), Tone::Plain),
        ]);
    }
    output.line(table)?;
    note(WITHOUT_LENT);
    Ok(())
}

/// Sets what the flags name, and keeps the rest.
async fn set(args: &SetArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let before = find(&args.role, client).await?.unwrap_or_default();
    let request = SetQuotaRequest {
        role: args.role.clone(),
        guarantee: args.guarantee.map(Resources::from).or(before.guarantee),
        limit: args.limit.map(Limit::from).or(before.limit),
        force: args.force,
    };
    let role = ask(request, client).await?;
    output.either(&QuotaRecord::from(&role), || {
        format!(
            "role {}: guaranteed {}, limited to {}",
            role.name,
            quantities::resources(role.guarantee.as_ref()),
            quantities::limit(role.limit.as_ref())
        )
    })?;
    if args.limit.is_some() && !output.json {
        note(WITHOUT_LENT);
    }
    Ok(())
}

async fn find(role: &str, client: &Client) -> Result<Option<Role>, Failure> {
    let roles = client.cluster(false).await?.roles;
    Ok(roles.into_iter().find(|known| known.name == role))
}

async fn remove(role: &str, client: &Client, output: Output) -> Result<(), Failure> {
    if find(role, client).await?.is_none() {
        let next = "`headroom quota list` lists quotas".into();
        return Err(Failure::NotFound { kind: "role", name: role.to_owned(), next });
    }
    let request = SetQuotaRequest { role: role.to_owned(), ..SetQuotaRequest::default() };
    let role = ask(request, client).await?;
    output.either(&QuotaRecord::from(&role), || format!("role {}: no quota", role.name))
}

async fn ask(request: SetQuotaRequest, client: &Client) -> Result<Role, Failure> {
    let name = request.role.clone();
    match client.operator().set_quota(request).await {
        Ok(answer) => Ok(answer.into_inner()),
        Err(error) if error.code() == Code::FailedPrecondition => {
            Err(Failure::Overpromised { role: name, message: error.message().to_owned() })
        }
        Err(error) => Err(client.failure("cannot set the quota", &error, Subject::Role(&name))),
    }
}
