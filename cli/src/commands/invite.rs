//! `headroom invite`: a line that makes a member.

use clap::Args;
use headroom_proto::v1;
use headroom_tls::{Guest, Invitation, Secret};
use serde::Serialize;
use std::net::SocketAddr;
use std::time::Duration;

use crate::client::{Client, Subject, Translate as _};
use crate::commands::members::{
    self,
    rights::{self, Rights},
};
use crate::duration;
use crate::failure::Failure;
use crate::render::output::{Output, note};

/// Print an invitation: a command that adds a node or signs a user in
///
/// Paste it on the other machine. By default it works once, for 15 minutes; `headroom revoke ID` cancels it. If the
/// allocator listens only on loopback, the first invitation opens a port for members.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom invite
  headroom invite --count 20 --for 2h --lend-only
  headroom invite --person alice --operator

Without flags for rights, a known person keeps theirs. A new one may see all tasks, use all roles,
and run tasks as the user of the same name or of --user. They need no account on the nodes.")]
pub(crate) struct InviteArgs {
    /// Invite another allocator, which gets the cluster's key
    #[arg(long, conflicts_with = "person")]
    allocator: bool,
    /// Invite a user to use the command line from their own machine
    #[arg(long, value_name = "NAME")]
    person: Option<String>,
    /// Admit up to N machines [default: 1]
    #[arg(long, value_name = "N", conflicts_with_all = ["person", "allocator"])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    count: Option<u32>,
    /// How long the invitation is valid, at most 30 days [default: 15m]
    #[arg(long = "for", value_name = "TIME", value_parser = duration::parse_positive)]
    valid_for: Option<Duration>,
    /// The nodes offer no guaranteed resources, and only lend what their own services leave idle
    #[arg(long, conflicts_with_all = ["person", "allocator"])]
    lend_only: bool,
    #[command(flatten)]
    rights: Rights,
    /// Let the person have the jobs, logs and results of a revoked holder of the name
    #[arg(long, requires = "person")]
    inherit: bool,
    /// Listen for members at this address [default: this machine's address]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
}

impl InviteArgs {
    const fn guest(&self) -> (Guest, v1::Guest) {
        match (&self.person, self.allocator) {
            (Some(_), _) => (Guest::Person, v1::Guest::Person),
            (None, true) => (Guest::Allocator, v1::Guest::Allocator),
            (None, false) if self.lend_only => (Guest::LendOnlyNode, v1::Guest::Node),
            (None, false) => (Guest::Node, v1::Guest::Node),
        }
    }

    fn request(&self, secret: &Secret, grant: Option<v1::Grant>) -> v1::InviteRequest {
        v1::InviteRequest {
            guest: self.guest().1.into(),
            fingerprint: secret.fingerprint().to_string(),
            name: self.person.clone().unwrap_or_default(),
            grant,
            listen: self.listen.map(|listen| listen.to_string()).unwrap_or_default(),
            count: self.count.unwrap_or_default(),
            valid_for_s: self.valid_for.map_or(0, |time| time.as_secs().max(1)),
            lend_only: self.lend_only,
            inherit: self.inherit,
        }
    }

    /// The rights of the invited person before the invitation, and the new ones, if it sets any.
    async fn rights(
        &self,
        client: &Client,
    ) -> Result<(Option<v1::Grant>, Option<v1::Grant>), Failure> {
        let given = self.rights.grant();
        let Some(name) = &self.person else {
            let needless = || Failure::Usage("rights are for people: add --person NAME".into());
            return given.map_or(Ok((None, None)), |_| Err(needless()));
        };
        let before = rights::current(&members::state(client, ACTION).await?, name);
        let now = match given {
            _ if before.is_none() && self.rights.names_only_users() => {
                Some(rights::of_new_person(name, given.map(|grant| grant.users))?)
            }
            given => given,
        };
        Ok((before, now))
    }
}

/// Says so if no other machine reaches any of these addresses.
fn warn_if_local(allocators: &str) {
    let is_loopback = |place: &str| {
        place.parse().is_ok_and(|address: SocketAddr| address.ip().to_canonical().is_loopback())
    };
    if allocators.split(',').all(is_loopback) {
        note(format!(
            "only this machine reaches the allocators at {allocators}; start them with --listen IP:PORT for others"
        ));
    }
}

const ACTION: &str = "cannot invite";

#[derive(Serialize)]
struct Invited {
    /// To paste.
    command: String,
    invitation: String,
    /// Signs a browser in.
    #[serde(skip_serializing_if = "Option::is_none")]
    link: Option<String>,
    #[serde(skip)]
    link_id: Option<String>,
    until_unix_s: u64,
    /// For `headroom revoke`.
    id: String,
    count: u32,
    lend_only: bool,
    /// What the person may do.
    #[serde(skip_serializing_if = "Option::is_none")]
    rights: Option<String>,
}

pub(crate) async fn invite(
    args: &InviteArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let (guest, _) = args.guest();
    let (before, grant) = args.rights(client).await?;
    let (secret, answer) = create(args, grant.clone(), client).await?;
    let v1::InviteResponse { cluster, allocators, until_unix_s, id } = answer;
    let mut link = None;
    let mut link_id = None;
    if guest == Guest::Person {
        let (browser, answer) = create(args, None, client).await?;
        link_id = Some(answer.id);
        let place = allocators.split(',').next().unwrap_or_default();
        link = Some(format!("https://{place}/sign-in/{}", browser.reveal()));
    }
    warn_if_local(&allocators);
    let cluster = cluster.parse().map_err(|error| Failure::Call {
        action: ACTION,
        message: format!("the allocator's answer: {error}"),
    })?;
    let invitation = Invitation { guest, allocators, cluster, secret }.reveal();
    let now = grant.or_else(|| before.clone());
    let invited = Invited {
        command: format!("echo {} | {}", quoted(&invitation), command(guest)),
        invitation,
        link,
        link_id,
        until_unix_s,
        id,
        count: args.count.unwrap_or(1),
        lend_only: args.lend_only,
        rights: now.as_ref().map(members::describe),
    };
    let rights = args.person.as_ref().zip(now.as_ref());
    let rights = rights.map(|(name, now)| rights::report(name, before.as_ref(), now));
    output.either(&invited, || describe(args, &invited, rights))
}

async fn create(
    args: &InviteArgs,
    grant: Option<v1::Grant>,
    client: &Client,
) -> Result<(Secret, v1::InviteResponse), Failure> {
    let secret = Secret::new().map_err(|source| Failure::Io { action: ACTION, source })?;
    let answer = client.access().invite(args.request(&secret, grant)).await;
    let answer = answer.map_err(|status| client.failure(ACTION, &status, Subject::Nothing))?;
    Ok((secret, answer.into_inner()))
}

const fn command(guest: Guest) -> &'static str {
    match guest {
        Guest::Node | Guest::LendOnlyNode => "sudo headroom join",
        Guest::Allocator => "sudo headroom allocator --join",
        Guest::Person => "headroom join",
    }
}

/// Shells take the brackets of an IPv6 address for a pattern.
fn quoted(invitation: &str) -> String {
    if invitation.contains('[') { format!("'{invitation}'") } else { invitation.to_owned() }
}

fn describe(args: &InviteArgs, invited: &Invited, rights: Option<String>) -> String {
    let place = match (args.guest().0, invited.count) {
        (Guest::Allocator, _) => "On the machine of the new allocator".to_owned(),
        (Guest::Person, _) => "On their own machine".to_owned(),
        (_, 1) => "On the new machine".to_owned(),
        (_, count) => format!("On up to {count} new machines"),
    };
    let time = args.valid_for.map_or("15 minutes".to_owned(), duration::print);
    let command = format!("{place}, within {time}:\n\n  {}\n", invited.command);
    let link = invited.link.as_ref().map(|link| format!("And once in a browser:\n\n  {link}\n"));
    let lends = args.lend_only.then(|| "A machine that joins with it only lends.".to_owned());
    let cancel = Some(&invited.id).filter(|id| !id.is_empty());
    let cancel = cancel.map(|id| match &invited.link_id {
        Some(link_id) => format!(
            "`headroom revoke {id}` cancels both. Once the command was used, `headroom revoke {link_id}` cancels the link."
        ),
        None => format!("`headroom revoke {id}` cancels the invitation."),
    });
    [Some(command), link, rights, lends, cancel]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join("\n")
}
