//! The line or the row of a sweep's task.

use headroom_proto::v1::TaskRecord;

/// Replaces each `{column}` by its cell. What a cell contains is not replaced again.
pub(super) fn fill(template: &str, columns: &[String], cells: &[String]) -> String {
    let mut pieces = template.split('{');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let cell =
            |(name, rest)| Some((cells.get(columns.iter().position(|it| it == name)?)?, rest));
        match piece.split_once('}').and_then(cell) {
            Some((cell, rest)) => text.extend([cell, rest]),
            None => text.extend(["{", piece]),
        }
    }
    text
}

/// The line, or `lr=0.1 depth=2`. `None`: the task has neither, or the caller may not see it.
pub(crate) fn text(columns: &[String], task: &TaskRecord) -> Option<String> {
    let cells = columns.iter().zip(&task.cells).map(|(column, cell)| format!("{column}={cell}"));
    cells.reduce(|all, one| format!("{all} {one}")).or_else(|| task.line.clone())
}

/// The task's ID, with its line or row.
pub(crate) fn label(columns: &[String], task: &TaskRecord) -> String {
    match text(columns, task) {
        Some(text) => format!("{} ({})", task.task_id, crate::table::clean(&text)),
        None => task.task_id.clone(),
    }
}

/// For JSON: the cells by their columns.
pub(crate) fn object(columns: &[String], task: &TaskRecord) -> Option<serde_json::Value> {
    (!task.cells.is_empty())
        .then(|| columns.iter().cloned().zip(task.cells.iter().cloned()).collect())
}

/// A spreadsheet would compute what begins like a formula.
pub(super) fn stay_text(text: &mut String) {
    if text.starts_with(['=', '+', '-', '@', '\t', '\r']) {
        text.insert(0, '\'');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_columns_are_replaced_and_only_once() {
        let (columns, cells) = (["a", "b"].map(String::from), ["{b}", "2"].map(String::from));
        assert_eq!(fill("{{a}-{b}{c}{", &columns, &cells), "{{b}-2{c}{");
    }
}
