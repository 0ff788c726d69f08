//! The tables of nodes and tasks in the live view.

use ratatui::Frame;
use ratatui::layout::{Alignment, Constraint, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Cell, Row, Table, TableState};

use super::palette::{Palette, bar};
use super::rows::{NODE_HEADINGS, NodeRow, TASK_HEADINGS, node_cells, task_cells};
use super::state::{Focus, TopState};
use crate::render::bar::Amount;
use crate::render::table;

/// Width of a table's frame, in columns.
const BORDERS: usize = 2;
/// To which width the names of a row can be cut: its own, and that of its node.
const LEAST_NAMES: [usize; 2] = [20, 9];
/// Width of the bar of a node or a task, in columns.
const BAR: usize = 10;

pub(super) fn draw_nodes(frame: &mut Frame<'_>, area: Rect, board: &TopState, paint: Palette) {
    let nodes = &board.snapshot.nodes;
    let cells: Vec<_> = nodes.iter().map(node_cells).collect();
    let widths = widths(&NODE_HEADINGS, &cells, 1, area.width);
    let rows = nodes.iter().zip(cells).map(|(row, cells)| {
        let node = &row.node;
        let cpus = Amount {
            used: node.used.cpus,
            reserved: node.requested.cpus + node.lent.cpus,
            total: node.total.cpus,
        };
        Row::new(with_bar(cells, 1, &widths, bar(cpus, BAR, paint))).style(node_style(row, paint))
    });
    let block =
        Block::bordered().title(" nodes ").border_style(paint.border(board.focus == Focus::Nodes));
    let table = Table::new(rows, constraints(&widths, 1)).block(block);
    let table =
        table.header(header(&NODE_HEADINGS, 1, &widths)).row_highlight_style(selected(paint));
    let mut state = TableState::new().with_selected(board.selected_node());
    frame.render_stateful_widget(table, area, &mut state);
}

fn node_style(row: &NodeRow, paint: Palette) -> Style {
    if !row.node.connected {
        paint.fg(Color::Red)
    } else if row.node.refusing_work.is_some() || !row.node.lending || row.node.standing != "active"
    {
        paint.fg(Color::Yellow)
    } else {
        Style::new()
    }
}

pub(super) fn draw_tasks(frame: &mut Frame<'_>, area: Rect, board: &TopState, paint: Palette) {
    let tasks = board.tasks();
    let cells: Vec<_> = tasks.iter().map(|task| task_cells(task)).collect();
    let widths = widths(&TASK_HEADINGS, &cells, 2, area.width);
    let rows = tasks.iter().zip(cells).map(|(task, cells)| {
        let throttled = task.throttled_ms.is_some_and(|ms| ms > 0.0);
        let style = match (throttled, task.revocable) {
            (true, _) => paint.fg(Color::Yellow),
            (false, true) => paint.fg(Color::Cyan),
            (false, false) => Style::new(),
        };
        let total = task.requested.cpus;
        let reserved = if task.hostname.is_empty() { 0.0 } else { total };
        let cpus = Amount { used: task.used.cpus, reserved, total };
        Row::new(with_bar(cells, 2, &widths, bar(cpus, BAR, paint))).style(style)
    });
    let block = Block::bordered()
        .title(task_title(board))
        .border_style(paint.border(board.focus == Focus::Tasks));
    let table = Table::new(rows, constraints(&widths, 2)).block(block);
    let table =
        table.header(header(&TASK_HEADINGS, 2, &widths)).row_highlight_style(selected(paint));
    let mut state = TableState::new().with_selected(board.selected_task());
    frame.render_stateful_widget(table, area, &mut state);
}

fn task_title(board: &TopState) -> String {
    let shown = |row: &&NodeRow| Some(&row.node.agent_id) == board.only_node.as_ref();
    let node = board.snapshot.nodes.iter().find(shown);
    let of = node.map_or_else(String::new, |row| format!(" of {}", row.node.hostname));
    let with = match board.filter.as_str() {
        "" => String::new(),
        filter => format!(" with {filter:?}"),
    };
    format!(" tasks{of}{with} (~ on lent resources) ")
}

/// The cells of a row: names, a bar, and right-aligned metrics.
fn with_bar<const N: usize>(
    cells: [String; N],
    names: usize,
    widths: &[usize],
    bar: [Span<'static>; 3],
) -> Vec<Cell<'static>> {
    let cut = |(text, width): (String, &usize)| table::cut(&text, *width, false);
    let mut cells: Vec<_> =
        cells.into_iter().zip(widths).map(cut).enumerate().map(aligned(names)).collect();
    cells.insert(names, Cell::new(Line::from(Vec::from(bar))));
    cells
}

fn aligned(names: usize) -> impl Fn((usize, String)) -> Cell<'static> {
    move |(column, text)| {
        let side = if column < names { Alignment::Left } else { Alignment::Right };
        Cell::new(Line::raw(text).alignment(side))
    }
}

fn header(headings: &[&str], names: usize, widths: &[usize]) -> Row<'static> {
    let shown = headings.iter().zip(widths).map(|(text, _)| (*text).to_owned());
    let mut cells: Vec<_> = shown.enumerate().map(aligned(names)).collect();
    cells.insert(names, Cell::new(""));
    Row::new(cells).style(Style::new().add_modifier(Modifier::BOLD))
}

/// The columns' widths, with that of the bar after the names.
fn constraints(widths: &[usize], names: usize) -> Vec<Constraint> {
    let length = |width: &usize| Constraint::Length(u16::try_from(*width).unwrap_or(u16::MAX));
    let mut all: Vec<_> = widths.iter().map(length).collect();
    all.insert(names, length(&BAR));
    all
}

/// The width of each column that fits. Metrics get the width of the widest one, and names what they
/// need of the rest. The last columns are left out if there is no space, because a truncated number
/// would be misleading.
fn widths<const N: usize>(
    headings: &[&str; N],
    rows: &[[String; N]],
    names: usize,
    room: u16,
) -> Vec<usize> {
    let width = |column: usize| {
        let cells = rows.iter().map(|row| table::width(&row[column]));
        cells.max().unwrap_or(0).max(headings[column].len())
    };
    let least = |column: usize| width(column).min(LEAST_NAMES[column]);
    let least_names: usize = (0..names).map(|column| least(column) + 1).sum();
    let mut left = usize::from(room).saturating_sub(BORDERS + BAR + 1 + least_names);
    let metrics: Vec<_> = (names..N)
        .map(width)
        .map_while(|width| {
            left = left.checked_sub(width + 1)?;
            Some(width)
        })
        .collect();
    let name = |column: usize| {
        let more = (width(column) - least(column)).min(left);
        left -= more;
        least(column) + more
    };
    let names: Vec<_> = (0..names).map(name).collect();
    [names, metrics].concat()
}

/// Reversed colours would turn the bars round.
fn selected(paint: Palette) -> Style {
    match paint.has_color() {
        true => Style::new().bg(Color::DarkGray).add_modifier(Modifier::BOLD),
        false => Style::new().add_modifier(Modifier::REVERSED),
    }
}
