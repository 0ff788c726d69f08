//! Commands, flags, their words, variables and exit codes, as `--help` has them.

use super::{PROGRAMS, Surface};
use headroom_tests::program;

const WORDS: &str = "[possible values: ";
const VARIABLE: &str = "[env: ";

pub(crate) fn all() -> Surface {
    let mut found = Surface::new();
    for name in PROGRAMS {
        add(&[name], &mut found);
    }
    let help = help(&["headroom"], "--help");
    let (_, codes) = help.split_once("Exit codes:").expect("exit codes");
    let codes = codes.lines().filter_map(|line| line.split_whitespace().next());
    let codes = codes.filter(|code| code.starts_with(|first: char| first.is_ascii_digit()));
    found.extend(codes.map(|code| format!("headroom exits with {code}")));
    found
}

fn help(path: &[&str], flag: &str) -> String {
    let output = program(path[0]).args(&path[1..]).arg(flag).output().expect("a program");
    assert!(output.status.success(), "{path:?} {flag}: {output:?}");
    String::from_utf8(output.stdout).expect("a text")
}

/// Adds a command with its flags, and all below it.
fn add(path: &[&str], found: &mut Surface) {
    let command = path.join(" ");
    found.insert(command.clone());
    let mut text = help(path, "-h");
    if path == ["headroom", "run"] {
        // Its `-h` is only a summary.
        text = help(path, "--help");
    }
    let mut section = "";
    // The flag whose description may go on.
    let mut flags: Vec<(String, String)> = Vec::new();
    let mut below = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty()) {
        let words = line.trim_start();
        let indent = line.len() - words.len();
        if indent == 0 {
            section = line;
        } else if section == "Commands:" {
            below.extend(words.split_whitespace().next().filter(|_| indent == 2));
        } else if words.starts_with('-') && indent <= 6 && section.ends_with(':') {
            flags.push((words.to_owned(), words.to_owned()));
        } else if let Some((_, description)) = flags.last_mut() {
            *description += " ";
            *description += words;
        }
    }
    for (line, description) in &flags {
        let names = line
            .split([' ', ',', '=', '['])
            .take_while(|word| word.is_empty() || word.starts_with('-'));
        let names: Vec<_> = names.filter(|word| !word.is_empty()).collect();
        found.extend(names.iter().map(|name| format!("{command} {name}")));
        let flag = names.last().copied().unwrap_or_default();
        if let Some((_, rest)) = description.split_once(WORDS) {
            let words = rest.split(']').next().unwrap_or_default().split(", ");
            found.extend(words.map(|word| format!("{command} {flag} {}", word.trim())));
        }
        if let Some((_, rest)) = description.split_once(VARIABLE) {
            let name = rest.split([']', '=']).next().unwrap_or_default();
            found.insert(format!("{command} {}=", name.trim()));
        }
    }
    for name in below {
        add(&[path, &[name]].concat(), found);
    }
}
