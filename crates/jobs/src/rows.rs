//! What a task of a sweep gets of its line or row. A cell only ever becomes a part of one argument, or a variable.

/// Between the cells of a row. No cell has it.
pub const SEPARATOR: &str = "\0";
/// An argument that a task's line replaces.
const LINE: &str = "{}";

pub fn cells(row: &str) -> impl Iterator<Item = &str> {
    row.split(SEPARATOR)
}

/// Replaces each `{COLUMN}`. What a cell brings is not searched again.
fn replace<'a>(text: &str, columns: &[String], cell: impl Fn(usize) -> &'a str) -> String {
    let mut pieces = text.split('{');
    let mut replaced = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let column = piece
            .split_once('}')
            .and_then(|(name, rest)| Some((columns.iter().position(|it| it == name)?, rest)));
        replaced.extend(column.map_or(["{", piece], |(at, rest)| [cell(at), rest]));
    }
    replaced
}

/// One argument of a task with this row. Without columns, the row is a line.
#[must_use]
pub fn argument(word: &str, columns: &[String], row: &str) -> String {
    match columns {
        [] => if word == LINE { row } else { word }.to_owned(),
        _ => fill(word, columns, row),
    }
}

/// A glob that matches a path for every row.
#[must_use]
pub fn pattern(path: &str, columns: &[String]) -> String {
    replace(path, columns, |_| "*")
}

/// A path with the cells of this row.
#[must_use]
pub fn fill(path: &str, columns: &[String], row: &str) -> String {
    replace(path, columns, |at| cells(row).nth(at).unwrap_or_default())
}

#[must_use]
pub fn is_glob(path: &str) -> bool {
    path.contains(['*', '?', '['])
}

/// As [`fill`], for a glob. Wildcards in a cell are ordinary characters.
#[must_use]
pub fn glob(path: &str, columns: &[String], row: &str) -> String {
    let escape = |c: char| if "*?[]{}\\".contains(c) { format!("[{c}]") } else { c.into() };
    fill(path, columns, &row.chars().map(escape).collect::<String>())
}

#[must_use]
pub fn variable(column: &str) -> String {
    let name = column
        .chars()
        .map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' });
    "HEADROOM_ROW_".chars().chain(name).collect()
}

#[must_use]
pub fn variables(columns: &[String], row: &str) -> Vec<(String, String)> {
    match columns {
        [] => vec![("HEADROOM_LINE".to_owned(), row.to_owned())],
        _ => columns
            .iter()
            .zip(cells(row))
            .map(|(column, cell)| (variable(column), cell.to_owned()))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_stays_text() {
        let (columns, row) = (["lr".to_owned(), "out file".to_owned()], "{out file}; $(id)\0a b");
        assert_eq!(
            argument("--lr={lr}:{x}{{out file}}", &columns, row),
            "--lr={out file}; $(id):{x}{a b}"
        );
        assert_eq!(pattern("out/{lr}.txt", &columns), "out/*.txt");
        assert_eq!(
            variables(&columns, row)[1],
            ("HEADROOM_ROW_OUT_FILE".to_owned(), "a b".to_owned())
        );
        assert_eq!([argument("{}", &[], "x y"), argument("a{}", &[], "x y")], ["x y", "a{}"]);
    }
}
