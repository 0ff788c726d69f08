//! The line or the row of a sweep's task.

use headroom_proto::v1::TaskRecord;

/// The line, or `lr=0.1 depth=2`. `None`: the task has neither, or the caller may not see it.
pub(crate) fn text(columns: &[String], task: &TaskRecord) -> Option<String> {
    let cells = columns.iter().zip(&task.cells).map(|(column, cell)| format!("{column}={cell}"));
    cells.reduce(|all, one| format!("{all} {one}")).or_else(|| task.line.clone())
}

/// The task's ID, with its line or row.
pub(crate) fn label(columns: &[String], task: &TaskRecord) -> String {
    match text(columns, task) {
        Some(text) => format!("{} ({})", task.task_id, crate::render::table::clean(&text)),
        None => task.task_id.clone(),
    }
}

/// For JSON: the cells by their columns.
pub(crate) fn object(columns: &[String], task: &TaskRecord) -> Option<serde_json::Value> {
    (!task.cells.is_empty())
        .then(|| columns.iter().cloned().zip(task.cells.iter().cloned()).collect())
}

/// A spreadsheet would compute what begins like a formula.
pub(crate) fn stay_text(text: &mut String) {
    if text.starts_with(['=', '+', '-', '@', '\t', '\r']) {
        text.insert(0, '\'');
    }
}
