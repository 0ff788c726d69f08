//! Writes a command's results: tables or lines for people, JSON for programs, with or without
//! colours.

use std::fmt::Display;
use std::fs;
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::MetadataExt as _;

use clap::ValueEnum;
use comfy_table::{Attribute, Cell, CellAlignment, Color, ContentArrangement, Table, presets};
use serde::Serialize;

use crate::failure::Failure;

/// The choice of colours.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ColorChoice {
    Auto,
    Always,
    Never,
}

impl ColorChoice {
    /// By <https://no-color.org>, any non-empty value disables colours.
    pub(crate) fn decide(self, terminal: bool) -> bool {
        let set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
        match self {
            ColorChoice::Always => true,
            ColorChoice::Never => false,
            ColorChoice::Auto => terminal && !dumb && !set("NO_COLOR"),
        }
    }
}

/// The settings for output.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Output {
    pub(crate) json: bool,
    pub(crate) color: bool,
    /// Whether standard error has colours.
    pub(crate) color_errors: bool,
}

/// The meaning of a text, which decides its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    Plain,
    Good,
    Attention,
    Bad,
    Faint,
    Strong,
}

impl Output {
    pub(crate) fn new(json: bool, choice: ColorChoice) -> Self {
        let color = choice.decide(io::stdout().is_terminal());
        Output { json, color, color_errors: choice.decide(io::stderr().is_terminal()) }
    }

    /// Whether standard output and standard error lead to one place, such as a terminal or, after
    /// `2>&1`, a file.
    pub(crate) fn is_joined(self) -> bool {
        let place = |fd| fs::metadata(format!("/proc/self/fd/{fd}")).ok();
        let place = |fd| place(fd).map(|found| (found.dev(), found.ino()));
        !self.json && place(1).is_some() && place(1) == place(2)
    }

    /// Writes a JSON value on one line.
    pub(crate) fn json<T: Serialize>(&self, value: &T) -> Result<(), Failure> {
        let line = serde_json::to_string(value)
            .map_err(|e| Failure::Io { action: "cannot write JSON", source: e.into() })?;
        self.line(line)
    }

    /// Writes a line of text.
    pub(crate) fn line(&self, text: impl Display) -> Result<(), Failure> {
        let mut stdout = io::stdout().lock();
        writeln!(stdout, "{text}")
            .and_then(|()| stdout.flush())
            .map_err(|source| Failure::Io { action: "cannot write the output", source })
    }

    /// Writes JSON if requested, otherwise the text.
    pub(crate) fn either<T: Serialize>(
        &self,
        value: &T,
        text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        if self.json { self.json(value) } else { self.line(text()) }
    }

    /// A table without borders, as wide as the terminal.
    pub(crate) fn table(&self, headings: &[&str]) -> Table {
        let mut table = Table::new();
        table.load_preset(presets::NOTHING);
        if io::stdout().is_terminal() {
            table.set_content_arrangement(ContentArrangement::Dynamic);
        }
        // The table must not decide about colours itself.
        if self.color {
            table.enforce_styling();
        } else {
            table.force_no_tty();
        }
        table.set_header(headings.iter().map(|h| cell(h, Tone::Strong)));
        for column in table.column_iter_mut() {
            column.set_padding((0, 2));
        }
        table
    }

    /// Colours a text if standard output has colours.
    pub(crate) fn paint(&self, text: impl Display, tone: Tone) -> String {
        paint(text, tone, self.color)
    }
}

/// Colours a text.
pub(crate) fn paint(text: impl Display, tone: Tone, color: bool) -> String {
    let code = match tone {
        _ if !color => return text.to_string(),
        Tone::Plain => return text.to_string(),
        Tone::Good => "32",
        Tone::Attention => "33",
        Tone::Bad => "31",
        Tone::Faint => "2",
        Tone::Strong => "1",
    };
    format!("\x1b[{code}m{text}\x1b[0m")
}

/// A table cell with text.
pub(crate) fn cell(text: impl ToString, tone: Tone) -> Cell {
    let cell = Cell::new(text);
    match tone {
        Tone::Plain => cell,
        Tone::Good => cell.fg(Color::DarkGreen),
        Tone::Attention => cell.fg(Color::DarkYellow),
        Tone::Bad => cell.fg(Color::DarkRed),
        Tone::Faint => cell.add_attribute(Attribute::Dim),
        Tone::Strong => cell.add_attribute(Attribute::Bold),
    }
}

/// A table cell with a number.
pub(crate) fn number(text: impl ToString) -> Cell {
    Cell::new(text).set_alignment(CellAlignment::Right)
}

/// Writes a line to standard error. If nobody can read it any more, the command goes on: it may still
/// have to end its tasks.
pub(crate) fn note(text: impl Display) {
    let _ = writeln!(io::stderr(), "{text}");
}

/// Writes a failure to standard error: the cause, then the next step.
pub(crate) fn report(failure: &Failure, code: u8, output: Output) {
    if output.json {
        let line = serde_json::json!({
            "error": failure.to_string(), "next": failure.next(), "exit_code": code,
        });
        return note(line);
    }
    note(format_args!("{} {failure}", paint("error:", Tone::Bad, output.color_errors)));
    if let Some(next) = failure.next() {
        note(format_args!("{} {next}", paint(" next:", Tone::Faint, output.color_errors)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_choice_wins_over_the_terminal() {
        assert!(ColorChoice::Always.decide(false));
        assert!(!ColorChoice::Never.decide(true));
        assert!(!ColorChoice::Auto.decide(false));
    }

    #[test]
    fn no_escape_codes_without_colour() {
        let output = Output { json: false, color: false, color_errors: false };
        let mut table = output.table(&["TASK", "STATE"]);
        table.add_row([cell("a", Tone::Bad), cell("lost", Tone::Good)]);
        assert!(!table.to_string().contains('\x1b'));
        assert_eq!(output.paint("x", Tone::Bad), "x");
        let coloured = Output { color: true, ..output };
        assert!(coloured.paint("x", Tone::Bad).contains('\x1b'));
    }
}
