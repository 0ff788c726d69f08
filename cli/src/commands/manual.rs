//! `headroom manual`: the manual page, for packages.

use std::io;

use clap::Command;
use clap_mangen::Man;

use crate::failure::Failure;
use crate::render::output::Output;

pub(crate) fn manual(output: Output) -> Result<(), Failure> {
    let page = page(&crate::help::command())
        .map_err(|source| Failure::Io { action: "cannot write the manual page", source })?;
    output.either(&serde_json::json!({ "page": page }), || page.clone())
}

/// One page for all commands, so that a search finds each option.
fn page(command: &Command) -> io::Result<String> {
    let mut page = Vec::new();
    let man = Man::new(command.clone());
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    man.render_extra_section(&mut page)?;
    let mut page = String::from_utf8_lossy(&page).replace(".SH EXTRA", ".SH NOTES");
    add_below(command, "headroom", &mut page)?;
    Ok(page)
}

/// Adds a section for each command below `command`, whose words are `path`.
fn add_below(command: &Command, path: &str, page: &mut String) -> io::Result<()> {
    for below in command.get_subcommands().filter(|below| below.get_name() != "help") {
        let path = format!("{path} {}", below.get_name());
        let mut section = Vec::new();
        let man = Man::new(own_options(below));
        man.render_description_section(&mut section)?;
        man.render_options_section(&mut section)?;
        let section = String::from_utf8_lossy(&section).replace(".SH", ".SS");
        *page += &format!(".SH \"{path}\"\n{section}");
        add_below(below, &path, page)?;
    }
    Ok(())
}

/// Without the options that all commands have.
fn own_options(command: &Command) -> Command {
    command.clone().mut_args(|arg| {
        let is_common = arg.is_global_set() || ["help", "version"].contains(&arg.get_id().as_str());
        arg.hide(is_common)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_section() {
        let page = page(&crate::help::command()).expect("a page");
        for section in ["headroom run", "headroom agent", "headroom quota set"] {
            assert!(page.contains(&format!(".SH \"{section}\"")), "{section}");
        }
        assert_eq!(page.matches("\\fB\\-\\-color\\fR \\fI").count(), 1);
    }
}
