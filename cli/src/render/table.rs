//! Tables with one line a row. On a terminal they fit its width: names are cut in the middle, and the
//! least important columns are left out.

pub(crate) use headroom_client::text::clean;

use std::io::{self, IsTerminal as _};

use ratatui::text::Span;

use crate::render::output::{Output, Tone};

/// Between two columns.
const GAP: usize = 2;
/// The width of a terminal that does not know its own.
const USUAL_WIDTH: usize = 80;
/// Stands for the part that was cut.
const CUT: char = '…';

/// A column and what happens to it where there is too little room.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Column {
    heading: &'static str,
    is_number: bool,
    /// The width that it can be cut to. Metrics are never cut: they would be wrong.
    least: usize,
    /// Sentences lose their end, names their middle.
    is_sentence: bool,
    /// The highest rank is left out first; 0 always stays.
    rank: u8,
}

impl Column {
    pub(crate) const fn name(heading: &'static str, least: usize, rank: u8) -> Self {
        Column { heading, is_number: false, least, is_sentence: false, rank }
    }

    pub(crate) const fn sentence(heading: &'static str, least: usize, rank: u8) -> Self {
        Column { heading, is_number: false, least, is_sentence: true, rank }
    }

    /// One word that is never cut.
    pub(crate) const fn word(heading: &'static str, rank: u8) -> Self {
        Column { is_number: false, ..Column::number(heading, rank) }
    }

    pub(crate) const fn number(heading: &'static str, rank: u8) -> Self {
        Column { heading, is_number: true, least: usize::MAX, is_sentence: false, rank }
    }
}

/// A cell: a text and its colour.
pub(crate) type Item = (String, Tone);

/// The width of the terminal; `None` if the output goes elsewhere and is not cut.
pub(crate) fn room() -> Option<usize> {
    io::stdout().is_terminal().then(|| match crossterm::terminal::size() {
        Ok((width, _)) if width > 0 => width.into(),
        _ => USUAL_WIDTH,
    })
}

/// Formats a table. Columns without a single text are left out.
pub(crate) fn print(
    columns: &[Column],
    rows: Vec<Vec<Item>>,
    room: Option<usize>,
    output: Output,
) -> String {
    let clean_cell = |(text, tone): Item| (clean(&text), tone);
    let rows: Vec<Vec<Item>> =
        rows.into_iter().map(|row| row.into_iter().map(clean_cell).collect()).collect();
    let natural = columns.iter().enumerate().map(|(at, column)| {
        let widest = rows.iter().map(|row| width(&row[at].0)).max().unwrap_or(0);
        (widest > 0).then(|| widest.max(width(column.heading)))
    });
    let widths = fit(columns, natural.collect(), room);
    let headings = columns.iter().map(|column| (column.heading.to_owned(), Tone::Strong)).collect();
    let lines = [headings].into_iter().chain(rows).map(|row| line(columns, &row, &widths, output));
    lines.collect::<Vec<_>>().join("\n")
}

fn line(columns: &[Column], row: &[Item], widths: &[Option<usize>], output: Output) -> String {
    let mut line = String::new();
    let mut owed = 0;
    for ((column, (text, tone)), room) in columns.iter().zip(row).zip(widths) {
        let Some(room) = *room else { continue };
        let text = cut(text, room, column.is_sentence);
        let free = room.saturating_sub(width(&text));
        let before = if column.is_number { free } else { 0 };
        // No line ends with spaces.
        if !text.is_empty() {
            line.push_str(&" ".repeat(owed + before));
            line.push_str(&output.paint(text, *tone));
            owed = 0;
        } else {
            owed += before;
        }
        owed += free - before + GAP;
    }
    line
}

/// The widths of the columns that are shown. Spare room goes to the first ones.
fn fit(columns: &[Column], natural: Vec<Option<usize>>, room: Option<usize>) -> Vec<Option<usize>> {
    let Some(room) = room else { return natural };
    let mut widths: Vec<Option<usize>> = natural
        .iter()
        .zip(columns)
        .map(|(width, column)| width.map(|w| w.min(column.least)))
        .collect();
    let total = |widths: &[Option<usize>]| {
        widths.iter().flatten().map(|width| width + GAP).sum::<usize>().saturating_sub(GAP)
    };
    while total(&widths) > room {
        let shown = (0..columns.len()).filter(|at| widths[*at].is_some() && columns[*at].rank > 0);
        let Some(last) = shown.max_by_key(|at| columns[*at].rank) else { break };
        widths[last] = None;
    }
    let mut spare = room.saturating_sub(total(&widths));
    for (width, natural) in widths.iter_mut().zip(natural) {
        if let (Some(width), Some(natural)) = (width, natural) {
            let more = spare.min(natural - *width);
            *width += more;
            spare -= more;
        }
    }
    widths
}

/// Cuts a text to a width. What differs in names is mostly at their end, so more of that stays.
pub(crate) fn cut(text: &str, room: usize, is_sentence: bool) -> String {
    if width(text) <= room {
        return text.to_owned();
    }
    let kept = room.saturating_sub(1);
    let start = if is_sentence { kept } else { kept / 3 };
    let take = |letters: &mut dyn Iterator<Item = char>, room: usize| {
        let mut used = 0;
        let fits = |letter: &char| {
            used += width(letter.encode_utf8(&mut [0; 4]));
            used <= room
        };
        letters.take_while(fits).collect::<String>()
    };
    let end: String = take(&mut text.chars().rev(), kept - start).chars().rev().collect();
    format!("{}{CUT}{end}", take(&mut text.chars(), start))
}

/// How many columns a text takes on a terminal.
pub(crate) fn width(text: &str) -> usize {
    Span::raw(text).width()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const COLUMNS: [Column; 4] = [
        Column::name("TASK", 16, 0),
        Column::number("CPU", 1),
        Column::name("ROLE", 4, 2),
        Column::sentence("WHY", 8, 3),
    ];

    fn plain() -> Output {
        Output { json: false, color: false, color_errors: false }
    }

    fn rows(names: &[&str]) -> Vec<Vec<Item>> {
        let row = |name: &&str| {
            [*name, "0.5/1", "", "no node is free"].map(|t| (t.to_owned(), Tone::Plain))
        };
        names.iter().map(|name| row(name).to_vec()).collect()
    }

    #[test]
    fn without_a_terminal_nothing_is_cut() {
        let text = print(&COLUMNS, rows(&["a-name-that-is-longer-than-many"]), None, plain());
        let want = "TASK                               CPU  WHY\n\
                    a-name-that-is-longer-than-many  0.5/1  no node is free";
        assert_eq!(text, want);
    }

    #[test]
    fn names_keep_their_end_and_columns_go_by_rank() {
        let names = ["nightly-report-of-accounting-1", "nightly-report-of-accounting-2"];
        let text = print(&COLUMNS, rows(&names), Some(40), plain());
        let lines: Vec<_> = text.lines().collect();
        assert!(lines[1].contains("ounting-1") && lines[2].contains("ounting-2"), "{text}");
        let narrow = print(&COLUMNS, rows(&names), Some(24), plain());
        assert!(narrow.contains("0.5/1") && !narrow.contains("WHY"), "{narrow}");
    }

    #[test]
    fn a_cell_has_no_second_line_and_no_escape_code() {
        let text = print(&COLUMNS, rows(&["a\nb\x1b[31m"]), None, plain());
        assert_eq!(text.lines().count(), 2);
        assert!(!text.contains('\x1b'));
    }

    proptest! {
        #[test]
        fn no_line_is_wider_than_the_terminal(name in "[a-z0-9界ä-]{1,60}", room in 16..200_usize) {
            let text = print(&COLUMNS, rows(&[&name]), Some(room), plain());
            for line in text.lines() {
                prop_assert!(width(line) <= room, "{line:?}");
            }
        }
    }
}
