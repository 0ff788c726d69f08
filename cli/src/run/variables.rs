//! The environment that a task gets from this command.

use std::collections::BTreeMap;
use std::env;

use super::args::TaskArgs;

/// Variables that a shell sets for itself.
const OF_SHELLS: [&str; 4] = ["_", "OLDPWD", "PWD", "SHLVL"];
/// The beginning of functions that bash exports.
const FUNCTION: &str = "BASH_FUNC_";

pub(super) fn of(args: &TaskArgs) -> BTreeMap<String, String> {
    let all = env::vars_os().filter(|_| args.here || args.env_all);
    // Others could not be passed on.
    let all =
        all.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let is_own = |name: &str| OF_SHELLS.contains(&name) || name.starts_with(FUNCTION);
    all.filter(|(name, _)| !is_own(name)).chain(args.env.iter().cloned()).collect()
}
