//! Tips for the habits of other tools. Clap's own go by spelling.

use clap::error::{ContextKind, ContextValue, Error};

const TIPS: &[(&[&str], &str)] = &[
    (&["tasks", "list", "ls"], "`headroom ps` lists tasks, and `headroom job list` jobs"),
    (&["describe"], "`headroom inspect JOB` describes a job"),
    (&["port-forward"], "`headroom forward` reaches a server in a task"),
    (&["stop", "cancel"], "`headroom kill JOB` cancels a job"),
    (&["info", "cluster"], "`headroom status` shows the cluster"),
    (&["services"], "`headroom owners` lists the nodes' own services"),
    (&["node"], "`headroom nodes` lists nodes"),
    (
        &["rm", "delete", "remove"],
        "`headroom kill JOB` cancels a job, and `headroom job delete JOB` deletes it",
    ),
    (&["jobs"], "`headroom job list` lists jobs"),
    (&["submit"], "`headroom run --queue -- COMMAND` queues a job"),
    (&["history"], "`headroom job history` lists what has run"),
    (&["start"], "`headroom up` starts a cluster, and `headroom run` a job"),
    (&["uninstall", "reset"], "`headroom down` removes the cluster of `headroom up`"),
    (&["compose"], "`headroom job run` runs the Compose project in this directory"),
    (&["--rm"], "leave it out: containers are always removed when they have exited"),
];

/// `first`: the argument behind the program's name. Commands of a lower level keep clap's tips.
pub(super) fn add(error: &mut Error, first: &str) {
    let unknown = |kind| error.get(kind).map(ToString::to_string);
    let command = unknown(ContextKind::InvalidSubcommand).filter(|word| word == first);
    let Some(word) = command.or(unknown(ContextKind::InvalidArg)) else { return };
    if let Some((_, tip)) = TIPS.iter().find(|(words, _)| words.contains(&word.as_str())) {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_habit_from_another_tool_gets_the_right_command() {
        for (guess, meant) in
            [("tasks", "headroom ps"), ("stop", "headroom kill"), ("info", "headroom status")]
        {
            let mut error =
                crate::help::command().try_get_matches_from(["headroom", guess]).unwrap_err();
            super::add(&mut error, guess);
            assert!(error.to_string().contains(meant), "{error}");
        }
    }
}
