//! How an error in a settings file is shown to a person.

use crate::discovery::url::without_passwords;

/// Two keys that are as similar as this probably mean the same (Jaro-Winkler, 0 to 1).
const SIMILAR: f64 = 0.85;

/// The parser's message without passwords. For an unknown key it has the most similar one in place of the
/// whole list, if there is one.
#[must_use]
pub fn settings_error(message: &str) -> String {
    let message = message.trim_end();
    without_passwords(&did_you_mean(message).unwrap_or_else(|| message.to_owned()))
}

fn did_you_mean(message: &str) -> Option<String> {
    let (before, rest) = message.split_once("unknown field `")?;
    let (unknown, expected) = rest.split_once("`, expected ")?;
    // Every second part is a key: `a`, `b` or `c`.
    let keys = expected.split('`').skip(1).step_by(2);
    let similar = keys.map(|key| (strsim::jaro_winkler(unknown, key), key));
    let (_, key) = similar.filter(|it| it.0 >= SIMILAR).max_by(|a, b| a.0.total_cmp(&b.0))?;
    Some(format!("{before}unknown field `{unknown}`; did you mean `{key}`?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// E20: it listed 35 keys.
    #[test]
    fn a_typo_gets_the_key_that_was_meant() {
        let fault = |key: &str| {
            let keys = "`listen`, `state_dir`, `offer_timeout`, `agent_timeout`";
            settings_error(&format!("line 1\nunknown field `{key}`, expected one of {keys}\n"))
        };
        let meant = "line 1\nunknown field `agent_timout`; did you mean `agent_timeout`?";
        assert_eq!(fault("agent_timout"), meant);
        assert!(
            fault("colour").ends_with("`offer_timeout`, `agent_timeout`"),
            "nothing is similar"
        );
        assert_eq!(settings_error("registry = \"zk://me:secret@a/x\""), "registry = \"zk://a/x\"");
    }
}
