//! `headroom-allocator` and `headroom-agent` as links to this program.

use std::ffi::{OsStr, OsString};
use std::iter;
use std::path::Path;

/// Name of a link, and the command that it calls.
const LINKS: [(&str, &str); 2] = [("headroom-allocator", "allocator"), ("headroom-agent", "agent")];

/// The command line that is meant by these arguments, of which the first is the program's name.
pub(crate) fn follow(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let name = arguments.first().and_then(|path| Path::new(path).file_name());
    let link = LINKS.iter().find(|(link, _)| name == Some(OsStr::new(link)));
    if let Some((_, command)) = link {
        arguments.splice(..1, iter::once("headroom").chain([*command]).map(OsString::from));
    }
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_a_command() {
        let meant = |line: &str| {
            let parts = follow(line.split(' ').map(OsString::from).collect());
            parts.join(OsStr::new(" ")).into_string().expect("a text")
        };
        assert_eq!(meant("/usr/bin/headroom-agent --cpus 2"), "headroom agent --cpus 2");
        assert_eq!(meant("headroom-allocator"), "headroom allocator");
        assert_eq!(meant("./headroom ps headroom-agent"), "./headroom ps headroom-agent");
        assert!(follow(Vec::new()).is_empty());
    }
}
