//! `headroom members`, `token`, `grant`, `revoke`, `ca` and `key`: who is let in, and what they may do.

mod key;
pub(crate) mod rights;
mod rows;

pub(crate) use key::{KeyArgs, key};
pub(crate) use rows::{Row, describe, rows};

use clap::{Args, Subcommand};
use headroom_proto::v1::{
    AccessState, CreateTokenRequest, GetAccessRequest, GetAuthorityRequest, Member, RevokeRequest,
    RevokeResponse, SetGrantRequest,
};
use headroom_tls::{Key, Secret};
use rights::Rights;
use serde::Serialize;
use tonic::Code;

use crate::client::{Client, Subject, Translate as _};
use crate::commands::job::revoked::{self, Remaining};
use crate::duration;
use crate::failure::Failure;
use crate::render::output::{Output, Tone, cell, note};

const REVOKE_ACTION: &str = "cannot revoke that";

/// Create, list and revoke tokens for frameworks
#[derive(Debug, Args)]
pub(crate) struct TokenArgs {
    #[command(subcommand)]
    command: TokenCommand,
}

#[derive(Debug, Subcommand)]
enum TokenCommand {
    /// Create a token, and print it in the format of a Mesos credentials file
    ///
    /// Frameworks send it with HTTP Basic authentication. It is shown only once.
    Create {
        /// The framework's name, which is Mesos' principal
        name: String,
        #[command(flatten)]
        rights: Rights,
        /// Let the token have the jobs, logs and results of a revoked holder of the name
        #[arg(long)]
        inherit: bool,
    },
    /// List tokens
    List,
    /// Revoke all tokens and rights of a framework
    Revoke { name: String },
}

/// Set the rights of a person, a framework or a local user of the allocator's machine
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom grant spark --role analytics --user spark
  headroom grant alice --operator
  headroom grant alice                          no rights beyond the cluster's overview")]
pub(crate) struct GrantArgs {
    /// The person's or framework's name
    name: String,
    #[command(flatten)]
    rights: Rights,
}

/// Revoke all keys, tokens and rights of a name, or one key, token or invitation by its ID
///
/// Their connections are closed. `headroom members` lists names and ids.
#[derive(Debug, Args)]
pub(crate) struct RevokeArgs {
    /// A person, a framework's token, a node, or an id
    name: String,
    /// Also cancel the jobs and remove the frameworks of the name, even if it was revoked earlier
    #[arg(long)]
    cancel_jobs: bool,
}

/// As Mesos' `--credential` file has it.
#[derive(Serialize)]
struct Credential<'a> {
    principal: &'a str,
    secret: String,
}

#[derive(Serialize)]
struct Listing {
    members: Vec<Row>,
}

pub(crate) async fn token(
    args: &TokenArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    match &args.command {
        TokenCommand::Create { name, rights, inherit } => {
            create_token(name, rights, *inherit, client, output).await
        }
        TokenCommand::List => list(client, output, Some("token")).await,
        TokenCommand::Revoke { name } => revoke_access(name, client, output).await,
    }
}

async fn create_token(
    name: &str,
    rights: &Rights,
    inherit: bool,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    const ACTION: &str = "cannot create a token";
    let secret = Secret::new().map_err(|source| Failure::Io { action: ACTION, source })?;
    let key =
        Key::of_secret(&secret.reveal()).map_err(|error| Failure::Usage(error.to_string()))?;
    let before = rights::current(&state(client, ACTION).await?, name);
    let request = CreateTokenRequest {
        name: name.to_owned(),
        fingerprint: secret.fingerprint().to_string(),
        key_fingerprint: key.fingerprint().to_string(),
        grant: rights.grant(),
        inherit,
    };
    let made = client.access().create_token(request).await;
    made.map_err(|status| client.failure(ACTION, &status, Subject::Nothing))?;
    let now = rights.grant().or_else(|| before.clone()).unwrap_or_default();
    note(rights::report(name, before.as_ref(), &now));
    output.json(&Credential { principal: name, secret: secret.reveal() })
}

/// Who is let in, and with which rights.
pub(crate) async fn state(client: &Client, action: &'static str) -> Result<AccessState, Failure> {
    let state = client.access().get_access(GetAccessRequest {}).await;
    Ok(state.map_err(|status| client.failure(action, &status, Subject::Nothing))?.into_inner())
}

pub(crate) async fn members(client: &Client, output: Output) -> Result<(), Failure> {
    list(client, output, None).await
}

async fn list(client: &Client, output: Output, kind: Option<&str>) -> Result<(), Failure> {
    let state = state(client, "cannot list members").await?;
    let mut grants = state.grants.iter().filter_map(|granted| granted.grant.as_ref());
    let has_all_roles = kind.is_none() && grants.any(rights::opens_all_roles);
    let mut rows = rows(state);
    rows.retain(|row| kind.is_none_or(|kind| row.kind == kind));
    if output.json {
        return output.json(&Listing { members: rows });
    }
    if rows.is_empty() {
        return output
            .line("nobody yet; `headroom invite` and `headroom token create` let somebody in");
    }
    let mut table = output.table(&["NAME", "KIND", "MAY", "BY", "AGE", "ID"]);
    for row in &rows {
        table.add_row([
            cell(&row.name, Tone::Strong),
            cell(&row.kind, Tone::Plain),
            cell(row.may(), Tone::Plain),
            cell(&row.by, Tone::Plain),
            cell(row.since_unix_s.map(duration::since).unwrap_or_default(), Tone::Faint),
            cell(&row.id, Tone::Faint),
        ]);
    }
    output.line(table)?;
    if has_all_roles {
        note(rights::ALL_ROLES);
    }
    Ok(())
}

pub(crate) async fn grant(
    args: &GrantArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let grant = args.rights.grant().unwrap_or_default();
    let may = describe(&grant);
    let opens_all_roles = rights::opens_all_roles(&grant);
    let lacks_role = !grant.operator && grant.roles.is_empty() && !grant.users.is_empty();
    let request = SetGrantRequest { name: args.name.clone(), grant: Some(grant) };
    let set = client.access().set_grant(request).await;
    set.map_err(|status| client.failure("cannot grant the rights", &status, Subject::Nothing))?;
    let reported = serde_json::json!({ "name": args.name, "rights": may });
    output.either(&reported, || format!("{} may: {may}", args.name))?;
    if opens_all_roles && !output.json {
        note(rights::ALL_ROLES);
    }
    if lacks_role && !output.json {
        note(format!(
            "without a role, {} cannot run jobs; repeat the command with --role '*' or another role",
            args.name
        ));
    }
    Ok(())
}

pub(crate) async fn revoke(
    args: &RevokeArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let name = args.name.as_str();
    if !args.cancel_jobs {
        return revoke_access(name, client, output).await;
    }
    // The rights go first, so that no further job is submitted.
    let answer = match client.access().revoke(RevokeRequest { name: name.to_owned() }).await {
        Err(status) if status.code() != Code::NotFound => {
            return Err(client.error(REVOKE_ACTION, &status).into());
        }
        answer => answer,
    };
    let cancelled = revoked::cancel(name, client).await?;
    let (revoked, text) = match answer {
        Ok(answer) => {
            let text = describe_revoked(name, answer.get_ref());
            (answer.into_inner(), text)
        }
        Err(unknown) if cancelled == 0 => return Err(client.error(REVOKE_ACTION, &unknown).into()),
        Err(_) => (RevokeResponse::default(), format!("{name} has no keys, tokens or rights")),
    };
    let mut reported = revoked_json(name, &revoked, &Remaining::default());
    reported["cancelled"] = cancelled.into();
    output.either(&reported, || {
        format!("{text}\ncancelled jobs and frameworks of {name}: {cancelled}")
    })
}

fn revoked_json(name: &str, revoked: &RevokeResponse, left: &Remaining) -> serde_json::Value {
    let ids: Vec<_> = revoked.revoked.iter().map(|member| &member.id).collect();
    serde_json::json!({ "name": name, "revoked": revoked.credentials, "ids": ids, "remaining": left })
}

async fn revoke_access(name: &str, client: &Client, output: Output) -> Result<(), Failure> {
    let revoked = client.access().revoke(RevokeRequest { name: name.to_owned() }).await;
    let revoked = revoked.map_err(|status| client.error(REVOKE_ACTION, &status))?;
    let revoked = revoked.into_inner();
    let mut left = Remaining::default();
    if !revoked.principal.is_empty() {
        match revoked::of(name, client).await {
            Ok(found) => left = found,
            // Operators who revoke themselves have lost the right to ask.
            Err(failure) => note(format_args!("cannot list the jobs that remain: {failure}")),
        }
    }
    let reported = revoked_json(name, &revoked, &left);
    output.either(&reported, || format!("{}{left}", describe_revoked(name, &revoked)))
}

fn describe_revoked(name: &str, answer: &RevokeResponse) -> String {
    let one = |member: &Member| {
        let Member { name, id, .. } = member;
        match member.kind.as_str() {
            "invitation" => format!("invitation {id} for {name} is cancelled"),
            "node" => format!(
                "node {name} is revoked: its key {id} is invalid. This does not stop its tasks"
            ),
            kind => format!("{id} of {kind} {name} is no longer valid"),
        }
    };
    let mut lines: Vec<_> = answer.revoked.iter().map(one).collect();
    if !answer.principal.is_empty() {
        lines = vec![format!(
            "{name} is revoked; keys and tokens that are now invalid: {}",
            answer.credentials
        )];
    } else if let Some(Member { name, .. }) =
        answer.revoked.iter().find(|member| member.kind != "node" && !member.name.contains(' '))
    {
        lines.push(format!(
            "{name} keeps their rights; `headroom revoke {name}` takes everything back"
        ));
    }
    lines.extend(answer.kept.iter().map(|Member { id, .. }| {
        format!("the node {name} stays a member; `headroom revoke {id}` removes it")
    }));
    lines.join("\n")
}

/// Prints the certificate for tools that speak https.
pub(crate) async fn authority(client: &Client, output: Output) -> Result<(), Failure> {
    let authority = client.access().get_authority(GetAuthorityRequest {}).await;
    let authority = authority.map_err(|status| {
        client.failure("cannot get the certificate", &status, Subject::Nothing)
    })?;
    let pem = authority.into_inner().pem;
    output.either(&serde_json::json!({ "pem": pem }), || pem.trim_end().to_owned())
}
