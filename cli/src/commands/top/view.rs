//! Draws the live view.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Clear, Paragraph, Sparkline, Wrap};

use super::keys::HELP;
use super::palette::{Palette, bar};
use super::popup::Popup;
use super::rows::Sort;
use super::state::TopState;
use super::tables::{draw_nodes, draw_tasks};
use crate::amount;
use crate::render::bar::Amount;

/// Height of the graphs with their titles, in rows.
const CURVE_ROWS: u16 = 5;
/// Lower terminals have no graphs.
const LEAST_HEIGHT_OF_CURVES: u16 = 28;
/// Rows for the borders and the heading of a table.
const NODE_FRAME_ROWS: u16 = 3;
/// Maximum height of the list of nodes, in rows.
const MOST_NODE_ROWS: u16 = 12;
/// Maximum width of the cluster's bars.
const MOST_BAR: usize = 40;

/// Draws the whole view.
pub(crate) fn draw(frame: &mut Frame<'_>, board: &TopState, color: bool) {
    let node_rows = u16::try_from(board.snapshot.nodes.len()).unwrap_or(u16::MAX);
    let has_curves = frame.area().height >= LEAST_HEIGHT_OF_CURVES;
    let [head, nodes, curves, tasks, foot] = Layout::vertical([
        Constraint::Length(3),
        Constraint::Length(node_rows.clamp(1, MOST_NODE_ROWS) + NODE_FRAME_ROWS),
        Constraint::Length(if has_curves { CURVE_ROWS } else { 0 }),
        Constraint::Min(3),
        Constraint::Length(1),
    ])
    .areas(frame.area());
    let paint = Palette::new(color);
    frame.render_widget(heading(board, head.width, paint), head);
    draw_nodes(frame, nodes, board, paint);
    if has_curves {
        draw_curves(frame, curves, board, paint);
    }
    draw_tasks(frame, tasks, board, paint);
    frame.render_widget(footer(board, paint), foot);
    if let Some(popup) = &board.popup {
        draw_popup(frame, popup);
    }
    if board.help {
        draw_help(frame);
    }
}

fn heading(board: &TopState, width: u16, paint: Palette) -> Paragraph<'static> {
    let bold = Style::new().add_modifier(Modifier::BOLD);
    let tasks = board.snapshot.tasks.iter().filter(|task| !task.is_executor);
    let lent = tasks.clone().filter(|task| task.revocable).count();
    let summary = format!(
        "  nodes: {}  tasks: {}  lent: {lent}  waiting: {}",
        board.snapshot.nodes.len(),
        tasks.count(),
        board.waiting,
    );
    let second = Line::from(vec![Span::styled(board.address.clone(), bold), Span::raw(summary)]);
    let third = match (&board.trouble, board.warnings.as_slice()) {
        (Some(trouble), _) => Line::styled(format!("stale data: {trouble}"), paint.fg(Color::Red)),
        (None, []) => Line::raw(""),
        (None, [one]) => Line::styled(format!("warning: {one}"), paint.fg(Color::Yellow)),
        (None, [one, more @ ..]) => {
            let text = format!("warning: {one} (and {} more: headroom status)", more.len());
            Line::styled(text, paint.fg(Color::Yellow))
        }
    };
    Paragraph::new(vec![totals(board.totals, width, paint), second, third])
}

/// The first line: how full the cluster is.
fn totals([cpus, memory]: [Amount; 2], width: u16, paint: Palette) -> Line<'static> {
    let text = |amount: Amount, print: fn(f64) -> String| {
        format!(" {} of {}", amount::measured(amount.used, print), print(amount.total))
    };
    let texts = [text(cpus, amount::cpus_short), text(memory, amount::memory_short)];
    let labels = ["CPU ", "  memory "];
    let taken: usize = texts.iter().map(String::len).sum::<usize>() + labels.concat().len();
    let room = (usize::from(width).saturating_sub(taken) / 2).min(MOST_BAR);
    let mut spans = Vec::new();
    for ((label, amount), text) in labels.into_iter().zip([cpus, memory]).zip(texts) {
        spans.push(Span::raw(label));
        spans.extend(bar(amount, room, paint));
        spans.push(Span::raw(text));
    }
    Line::from(spans)
}

fn draw_curves(frame: &mut Frame<'_>, area: Rect, board: &TopState, paint: Palette) {
    let (Some(row), Some(curves)) = (board.node(), board.curves()) else { return };
    let halves: [Rect; 2] =
        Layout::horizontal([Constraint::Percentage(50), Constraint::Percentage(50)]).areas(area);
    let node = &row.node;
    let used = amount::measured(node.used.cpus, amount::cpus);
    let requested = amount::cpus(node.requested.cpus + node.lent.cpus);
    let sides = [
        (format!(" {}: CPUs used {used} ", node.hostname), &curves.used, Color::Green),
        (format!(" requested and lent {requested} "), &curves.requested, Color::Blue),
    ];
    for ((title, curve, color), half) in sides.into_iter().zip(halves) {
        let room = usize::from(half.width.saturating_sub(2));
        let newest = curve.iter().skip(curve.len().saturating_sub(room)).copied();
        let sparkline = Sparkline::default()
            .data(newest.collect::<Vec<Option<u64>>>())
            .max(curves.total.max(1))
            .absent_value_symbol("·")
            .style(paint.fg(color))
            .block(Block::bordered().title(title).border_style(paint.border(false)));
        frame.render_widget(sparkline, half);
    }
}

fn footer(board: &TopState, paint: Palette) -> Paragraph<'static> {
    if let Some(task) = &board.to_end {
        let question = format!("Kill {}? y confirms, any other key cancels", task.task_id);
        return Paragraph::new(Line::styled(question, paint.fg(Color::Red)));
    }
    if board.is_typing {
        return Paragraph::new(format!(
            "/{}_   Enter keeps the filter, Esc clears it",
            board.filter
        ));
    }
    let by = match board.sort {
        Sort::Name => "name",
        Sort::Cpu => "CPU used",
        Sort::Memory => "memory used",
        Sort::Wait => "waiting",
        Sort::Throttled => "time throttled",
    };
    let order = if board.reverse { ", reversed" } else { "" };
    let text =
        format!("q quit  / filter  l logs  w why  k kill  Tab list  ? help   by {by}{order}");
    Paragraph::new(Line::styled(text, paint.fg(Color::DarkGray)))
}

/// Draws the end of a text over most of the screen.
fn draw_popup(frame: &mut Frame<'_>, popup: &Popup) {
    let area = frame.area();
    let height = area.height.saturating_sub(4);
    let place = Rect {
        x: area.x + area.width.min(2),
        y: area.y + area.height.min(2),
        width: area.width.saturating_sub(4),
        height,
    };
    let lines: Vec<_> = popup.last(height.saturating_sub(2).into()).map(Line::raw).collect();
    let block = Block::bordered().title(format!(" {} (any key goes back) ", popup.title));
    frame.render_widget(Clear, place);
    frame.render_widget(Paragraph::new(lines).wrap(Wrap { trim: false }).block(block), place);
}

fn draw_help(frame: &mut Frame<'_>) {
    let area = frame.area();
    let lines: Vec<Line<'_>> =
        HELP.iter().map(|(keys, what)| Line::raw(format!(" {keys:<20} {what}"))).collect();
    let height = u16::try_from(lines.len() + 2).unwrap_or(area.height).min(area.height);
    let width = 84.min(area.width);
    let popup = Rect {
        x: area.x + (area.width - width) / 2,
        y: area.y + (area.height - height) / 2,
        width,
        height,
    };
    frame.render_widget(Clear, popup);
    frame.render_widget(Paragraph::new(lines).block(Block::bordered().title(" keys ")), popup);
}

#[cfg(test)]
mod tests {
    use super::super::rows::tests::cluster;
    use super::*;
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    fn drawn(board: &TopState, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("a terminal");
        terminal.draw(|frame| draw(frame, board, true)).expect("drawn");
        terminal.backend().to_string()
    }

    #[test]
    fn nodes_tasks_and_curves_are_there() {
        let board = TopState::new("http://a:1".into(), cluster());
        let screen = drawn(&board, 130, 30);
        for part in
            ["node-a", "node-b", "busy", "~lent", "CPUs used 1.5", "THR", "http://a:1", "1.5 of 8"]
        {
            assert!(screen.contains(part), "no {part:?} in\n{screen}");
        }
        assert!(!screen.contains("gone"), "{screen}");
    }

    #[test]
    fn a_narrow_terminal_has_fewer_columns_and_whole_metrics() {
        let mut cluster = cluster();
        cluster.agents[0].total.as_mut().expect("some").cpus = 1_234.5;
        let board = TopState::new("http://a:1".into(), cluster);
        let screen = drawn(&board, 60, 30);
        assert!(screen.contains("1234.5") && !screen.contains("THR"), "{screen}");
        assert!(screen.contains("node-a"), "{screen}");
    }

    /// Six tasks were all called `nightly-repor`.
    #[test]
    fn long_names_keep_their_end() {
        let mut cluster = cluster();
        cluster.tasks[0].task_id = "nightly-report-of-the-accounting-team-1".into();
        let board = TopState::new("http://a:1".into(), cluster);
        let screen = drawn(&board, 80, 24);
        assert!(screen.contains("-1 ") && !screen.contains("CPUs used"), "{screen}");
    }

    #[test]
    fn questions_and_answers_are_shown() {
        let mut board = TopState::new("http://a:1".into(), cluster());
        board.to_end = board.task();
        assert!(drawn(&board, 80, 24).contains("Kill busy? y confirms"));
        board.popup = Some(Popup::new("why busy".into(), "it does not wait"));
        assert!(drawn(&board, 80, 24).contains("it does not wait"));
    }

    #[test]
    fn trouble_and_help_are_shown() {
        let mut board = TopState::new("http://a:1".into(), cluster());
        board.trouble = Some("no allocator answers".into());
        board.help = true;
        let screen = drawn(&board, 100, 30);
        assert!(screen.contains("stale data: no allocator answers"), "{screen}");
        assert!(screen.contains("reverse the order"), "{screen}");
    }

    #[test]
    fn any_size_of_terminal_will_do() {
        let mut board = TopState::new("http://a:1".into(), cluster());
        board.help = true;
        board.popup = Some(Popup::new("x".into(), "a\nb"));
        for (width, height) in [(1, 1), (5, 3), (20, 8), (300, 100)] {
            drawn(&board, width, height);
        }
    }
}
