//! `salloc`: a job with a shell on its first node.

use super::{common, variables};
use crate::{
    Watchdog,
    cluster::Cluster,
    error::Error,
    interactive,
    owned_job::OwnedJob,
    request::{APPLIED, IGNORED, REFUSED, Request, refuse_any},
    syntax::options::{Operands, Table},
};
use std::{
    ffi::OsString,
    io::{self, IsTerminal as _},
};

const USAGE: &str = "salloc [OPTIONS] [COMMAND [ARGUMENTS]]";
const OWN: Table = "no-shell";
const OWN_IGNORED: Table = "bell no-bell kill-command,K?";
const OWN_REFUSED: Table = "x11? immediate,I?";

pub(crate) async fn run(
    arguments: &[OsString],
    cluster: &Cluster,
    watchdog: Watchdog,
) -> Result<u8, Error> {
    let tables = [OWN, APPLIED, IGNORED, REFUSED, OWN_IGNORED, OWN_REFUSED];
    let mut options = common::parse(USAGE, &tables, arguments, Operands::Last)?;
    options.given.splice(..0, variables::of_salloc(&tables));
    refuse_any(&options, OWN_REFUSED)?;
    let say = interactive::notes("salloc", &options);
    let named = options.operands.first().map_or("interactive".into(), |it| it.to_string_lossy());
    let request = Request::of(&options)?;
    let job = interactive::submit(cluster, &options, request, "salloc", &named).await?;
    let work = async {
        interactive::await_start(cluster, &job, say).await?;
        say(&format!("Granted job allocation {}", job.number));
        if options.has("no-shell") {
            return Ok(0);
        }
        let shell = [interactive::shell()];
        let argv = if options.operands.is_empty() { &shell[..] } else { &options.operands };
        // A terminal would mix a command's errors into its output, and change its line ends.
        let writes_to_terminal = io::stdout().is_terminal() && io::stderr().is_terminal();
        let has_terminal =
            io::stdin().is_terminal() && (writes_to_terminal || options.operands.is_empty());
        let code = interactive::attend(cluster, &job, argv, has_terminal, "salloc").await?;
        say(&format!("Relinquishing job allocation {}", job.number));
        Ok(code)
    };
    OwnedJob::new(cluster, &job, watchdog)?.run(work).await
}
