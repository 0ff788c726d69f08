//! `headroom run --each-row`: one task for each row of a CSV or TSV file.

use std::collections::BTreeMap;
use std::path::Path;

use csv::{ReaderBuilder, Trim};
use headroom_jobs::rows::{SEPARATOR, variable};
use headroom_proto::v1::Row;
use headroom_types::indices::MAX_TASKS;

use super::lines;
use crate::commands::job::results::path_for_row;
use crate::failure::Failure;

/// If the header has as many of two, the earlier one counts.
const DELIMITERS: [u8; 3] = *b"\t;,";
const VARIABLE_PREFIX: &str = "HEADROOM_ROW_";
const SHELLS: [&str; 7] = ["sh", "bash", "dash", "ash", "ksh", "zsh", "fish"];
/// A last line, which becomes a part of a cell whose quote is not closed.
const END_MARK: &str = "\0";
const TITLE_HINT: &str = "the first row must name the columns, so delete a title above it";

/// The number of a row's first line, and its cells.
type Record = (usize, Vec<String>);

/// The columns and rows of a file, for a command and outputs that name no other columns.
pub(super) fn read(
    path: &Path,
    command: &[String],
    outputs: &[String],
) -> Result<(Vec<String>, Vec<Row>), Failure> {
    let failure = |why: String| Failure::Usage(format!("--each-row {}: {why}", path.display()));
    let is_used = |column: &str| {
        let (placeholder, variable) = (format!("{{{column}}}"), variable(column));
        command.iter().any(|word| word.contains(&placeholder) || word.contains(&variable))
    };
    let (columns, rows) =
        lines::read_text(path).and_then(|text| parse(&text, is_used)).map_err(failure)?;
    check_placeholders(&columns, command, outputs).map_err(failure)?;
    for (row, output) in rows.iter().flat_map(|row| outputs.iter().map(move |output| (row, output)))
    {
        path_for_row(output, &columns, &row.cells.join(SEPARATOR))
            .map_err(|why| failure(format!("for one row, --output {output} would be {why}")))?;
    }
    Ok((columns, rows))
}

/// The rows that are not empty.
fn records(text: &str, delimiter: u8) -> impl Iterator<Item = Record> {
    let mut builder = ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true).trim(Trim::All);
    let (mut line, mut counted) = (1, 0);
    // Text in memory, with rows of any length, has no errors.
    let all = builder.from_reader(text.as_bytes()).into_records().flatten().map(move |record| {
        // Its position is before the empty lines that precede it.
        let from = record.position().map_or(counted, |at| at.byte() as usize);
        let start = text.len() - text[from..].trim_start_matches('\n').len();
        line += text[std::mem::replace(&mut counted, start)..start].matches('\n').count();
        (line, record.iter().map(str::to_owned).collect::<Vec<_>>())
    });
    all.filter(|(_, cells)| cells.iter().any(|cell| !cell.is_empty()))
}

fn parse(text: &str, is_used: impl Fn(&str) -> bool) -> Result<(Vec<String>, Vec<Row>), String> {
    if text.contains(END_MARK) {
        return Err("it has a NUL byte; save the file as CSV in UTF-8".to_owned());
    }
    // Excel reads and writes such a first line.
    let named = DELIMITERS
        .into_iter()
        .find_map(|it| Some((it, text.strip_prefix(&format!("sep={}", char::from(it)))?)));
    let text = format!("{}\n{END_MARK}", named.map_or(text, |(_, rest)| rest));
    let width =
        |delimiter: &u8| records(&text, *delimiter).next().map_or(0, |(_, cells)| cells.len());
    let widest = DELIMITERS.into_iter().rev().max_by_key(width).filter(|it| width(it) > 1);
    let delimiter = named.map(|(it, _)| it).or(widest).unwrap_or(b',');
    let mut all: Vec<_> = records(&text, delimiter).collect();
    if let Some((line, _)) = all.pop().filter(|(_, cells)| cells != &[END_MARK]) {
        return Err(format!("a quote in line {line} is not closed"));
    }
    let Some(((first, header), rows @ [_, ..])) = all.split_first() else {
        return Err("it has no rows below a header".to_owned());
    };
    // Spreadsheets save empty columns too.
    let is_filled =
        |at: &usize| all.iter().any(|(_, cells)| cells.get(*at).is_some_and(|it| !it.is_empty()));
    let kept: Vec<_> = (0..header.len()).filter(is_filled).collect();
    check_header(*first, header, &kept)?;
    let has_all = |it: char| rows.iter().all(|(_, cells)| cells[0].contains(it));
    if header.len() == 1 && (has_all(';') || has_all('\t')) && !is_used(&header[0]) {
        return Err(format!(
            "line {first} has one cell, and the others seem to have more; {TITLE_HINT}"
        ));
    }
    if rows.len() > MAX_TASKS {
        return Err(format!(
            "it has {} rows, and an array at most {MAX_TASKS} tasks; split it",
            rows.len()
        ));
    }
    let pick = |cells: &[String]| kept.iter().map(|at| cells[*at].clone()).collect();
    let row = |(line, cells): &Record| {
        let needed = kept.last().map_or(0, |last| last + 1);
        let has = cells
            .iter()
            .rposition(|it| !it.is_empty())
            .map_or(0, |last| last + 1)
            .max(cells.len().min(needed));
        match has == needed {
            true if cells == header => Err(format!("line {line} repeats the header; delete it")),
            true => Ok(Row { cells: pick(cells) }),
            false => Err(format!(
                "the number of cells is {needed} in line {first}, but {has} in line {line}; delete a title above the \
                 header and notes below the rows, and put a cell that contains {:?} in quotes",
                char::from(delimiter)
            )),
        }
    };
    Ok((pick(header), rows.iter().map(row).collect::<Result<_, _>>()?))
}

/// `kept`: the positions of the columns that are not empty.
fn check_header(line: usize, header: &[String], kept: &[usize]) -> Result<(), String> {
    let mut by_variable = BTreeMap::new();
    for (number, name) in kept.iter().map(|at| (at + 1, &header[*at])) {
        if name.is_empty() {
            return Err(format!("column {number} has no name in line {line}; {TITLE_HINT}"));
        } else if name.contains(['{', '}']) {
            return Err(format!("the name of column {number}, {name:?}, has a brace; rename it"));
        } else if let Some(other) = by_variable.insert(variable(name), name) {
            return Err(format!(
                "the columns {other:?} and {name:?} would both be {}; rename one",
                variable(name)
            ));
        }
    }
    Ok(())
}

/// The positions of the arguments that a shell runs as code.
fn scripts(command: &[String]) -> Vec<usize> {
    let is_option = |word: &str| word.starts_with(['-', '+']);
    let script_of = |shell: usize| {
        // As in `bash -eo pipefail -c SCRIPT`.
        let is_value =
            |at: usize| is_option(&command[at - 1]) && command[at - 1].ends_with(['o', 'O']);
        let script =
            (shell + 1..command.len()).find(|at| !is_option(&command[*at]) && !is_value(*at))?;
        let has_c =
            |word: &String| word.starts_with('-') && !word.starts_with("--") && word.contains('c');
        command[shell + 1..script].iter().any(has_c).then_some(script)
    };
    let is_shell =
        |at: &usize| SHELLS.contains(&command[*at].rsplit('/').next().unwrap_or_default());
    (0..command.len()).filter(is_shell).filter_map(script_of).collect()
}

fn check_placeholders(
    columns: &[String],
    command: &[String],
    outputs: &[String],
) -> Result<(), String> {
    let (scripts, list) = (scripts(command), columns.join(", "));
    let is_name = |it: char| it.is_alphanumeric() || "_-.".contains(it);
    for (at, word) in command.iter().chain(outputs).enumerate() {
        for (open, _) in word.match_indices('{') {
            let Some((name, _)) = word[open + 1..].split_once('}') else { continue };
            let is_column = columns.iter().any(|column| column == name);
            if is_column && scripts.contains(&at) {
                let variable = variable(name);
                return Err(format!(
                    "a shell would run the cell of {{{name}}} as code; write \"${variable}\" in the script"
                ));
            }
            let is_placeholder = name.starts_with(char::is_alphabetic) && name.chars().all(is_name)
                || name.is_empty() && word == "{}";
            if is_placeholder
                && !is_column
                && !scripts.contains(&at)
                && !word[..open].ends_with('$')
            {
                return Err(format!("it has no column for {{{name}}}; its columns are: {list}"));
            }
        }
        for (start, _) in word.match_indices(VARIABLE_PREFIX) {
            let name = word[start..]
                .split(|it: char| !it.is_ascii_alphanumeric() && it != '_')
                .next()
                .unwrap_or_default();
            if name != VARIABLE_PREFIX && columns.iter().all(|column| variable(column) != name) {
                return Err(format!("it has no column for {name}; its columns are: {list}"));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(text: &str) -> String {
        let join = |(columns, rows): (Vec<String>, Vec<Row>)| {
            rows.iter().fold(columns.join("|"), |all, row| format!("{all}/{}", row.cells.join("|")))
        };
        parse(text, |column| column == "used").map_or_else(|why| why, join)
    }

    #[test]
    fn a_table_gives_the_same_rows_however_it_was_saved() {
        for text in [
            "lr,name\n\"0,1\",a b\n2,\n",
            "lr;name\n0,1;a b\n;\n2;",
            "\n\n lr \tname\n0,1\t\"a b\"\n\n2\t\n",
            "sep=;\n;lr;name;\n;0,1;a b;\n;2;;\n",
        ] {
            assert_eq!(table(text), "lr|name/0,1|a b/2|", "{text:?}");
        }
        assert_eq!(table("used\na; b\n"), "used/a; b");
    }

    #[test]
    fn an_unclear_table_is_refused_with_the_cause() {
        for (text, cause) in [
            ("Sweep\n\nlr,name\n1,a\n", "1 in line 1, but 2 in line 3"),
            ("Sweep,\nlr,name\n1,a\n", "delete a title"),
            ("Sweep\nlr;name\n1;a\n", "delete a title"),
            ("lr,name\n1,a\nthe end\n", "but 1 in line 3"),
            ("lr,name\n1,\"a\n2,b\n", "quote in line 2"),
            ("lr,name\n1,a\nlr,name\n", "line 3 repeats"),
            ("a b,A-b\n1,2\n", "HEADROOM_ROW_A_B"),
            ("lr,name\n", "no rows"),
        ] {
            assert!(table(text).contains(cause), "{text:?}: {}", table(text));
        }
    }

    #[test]
    fn a_cell_never_becomes_shell_code() {
        for (line, cause) in [
            ("train|--lr={lr}|{\"a\":1}|${HOME}|x{3}", ""),
            ("sh|-c|awk {print} \"$1\" $HEADROOM_ROW_LR|sh|{lr}", ""),
            ("bash|run.sh|-c|{lr}", ""),
            ("sh|-c|echo {lr}", "\"$HEADROOM_ROW_LR\""),
            ("env|/bin/bash|-euo|pipefail|-lc|echo ${lr}", "\"$HEADROOM_ROW_LR\""),
            ("train|{rate}", "its columns are: lr"),
            ("sh|-c|echo $HEADROOM_ROW_RATE", "its columns are: lr"),
        ] {
            let command: Vec<_> = line.split('|').map(String::from).collect();
            let why =
                check_placeholders(&["lr".to_owned()], &command, &[]).err().unwrap_or_default();
            assert!(why.contains(cause) && why.is_empty() == cause.is_empty(), "{line}: {why}");
        }
    }
}
