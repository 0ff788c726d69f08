//! The keys of the live view.

use crossterm::event::{Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::rows::Sort;
use super::state::{Focus, TaskName, TopState};

/// Number of rows that PageUp and PageDown move.
const PAGE: isize = 10;

/// The help text for the key `?`.
pub(crate) const HELP: &[(&str, &str)] = &[
    ("q, Esc, Ctrl-C", "quit"),
    ("arrows, PageUp/Down", "select"),
    ("Tab", "change between nodes and tasks"),
    ("/", "show only tasks with a text in a name; Esc clears it"),
    ("l", "the task's output"),
    ("o", "the node's own services, and how long they wait"),
    ("w", "why the task waits, or the node gets no work"),
    ("k", "kill the task, after confirmation"),
    ("Enter", "only the selected node's tasks, or all again"),
    ("c m t n", "sort by CPU, memory, time throttled, name"),
    ("W", "sort by waiting for a CPU"),
    ("r", "reverse the order"),
    ("", ""),
    ("REQ LENT", "requested by guaranteed tasks, held on lent resources"),
    ("USED FCST", "measured, and the forecast peak; of nodes without lent work"),
    ("WAIT P99", "ms waited for a CPU in the last second; 99th percentile"),
    ("THR", "ms stopped by a CPU quota in the last second"),
    ("LAT SYNC", "mean ms of a disk request that it waits for, and of an fsync"),
    ("DISK RFLT NET", "each second: disk bytes, page cache refaults, network bytes"),
    ("-", "could not be measured"),
];

/// What a key asks for beyond the board.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyAction {
    Nothing,
    Quit,
    /// About a task or a node.
    Why(String),
    Logs(TaskName),
    /// Of a node.
    Owners(String),
    Kill(TaskName),
}

/// Handles a key.
pub(crate) fn press(board: &mut TopState, event: &Event) -> KeyAction {
    let Event::Key(KeyEvent { code, modifiers, kind, .. }) = event else {
        return KeyAction::Nothing;
    };
    if *kind == KeyEventKind::Release {
        return KeyAction::Nothing;
    }
    if modifiers.contains(KeyModifiers::CONTROL) {
        return if matches!(code, KeyCode::Char('c' | 'd')) {
            KeyAction::Quit
        } else {
            KeyAction::Nothing
        };
    }
    if let Some(task) = board.to_end.take() {
        return if *code == KeyCode::Char('y') {
            KeyAction::Kill(task)
        } else {
            KeyAction::Nothing
        };
    }
    if board.is_typing {
        type_filter(board, *code);
        return KeyAction::Nothing;
    }
    if board.help || board.popup.is_some() {
        (board.help, board.popup) = (false, None);
        return if *code == KeyCode::Char('q') { KeyAction::Quit } else { KeyAction::Nothing };
    }
    command(board, *code)
}

fn command(board: &mut TopState, code: KeyCode) -> KeyAction {
    match code {
        KeyCode::Esc if !board.filter.is_empty() => type_filter(board, code),
        KeyCode::Char('q') | KeyCode::Esc => return KeyAction::Quit,
        KeyCode::Char('w') => return why(board),
        KeyCode::Char('l') => return board.task().map_or(KeyAction::Nothing, KeyAction::Logs),
        KeyCode::Char('o') => {
            return board
                .node()
                .map_or(KeyAction::Nothing, |row| KeyAction::Owners(row.node.agent_id.clone()));
        }
        KeyCode::Char('k') => board.to_end = board.task(),
        KeyCode::Char('/') => board.is_typing = true,
        KeyCode::Char('?' | 'h') => board.help = true,
        KeyCode::Up => board.step(-1),
        KeyCode::Down => board.step(1),
        KeyCode::PageUp => board.step(-PAGE),
        KeyCode::PageDown => board.step(PAGE),
        KeyCode::Home => board.step(isize::MIN),
        KeyCode::End => board.step(isize::MAX),
        KeyCode::Tab | KeyCode::BackTab => board.focus = other(board.focus),
        KeyCode::Enter => board.toggle_node(),
        KeyCode::Char('c') => sort(board, Sort::Cpu),
        KeyCode::Char('m') => sort(board, Sort::Memory),
        KeyCode::Char('W') => sort(board, Sort::Wait),
        KeyCode::Char('t') => sort(board, Sort::Throttled),
        KeyCode::Char('n') => sort(board, Sort::Name),
        KeyCode::Char('r') => {
            board.reverse = !board.reverse;
            board.arrange();
        }
        _ => {}
    }
    KeyAction::Nothing
}

/// About the selection in the list with the focus.
fn why(board: &TopState) -> KeyAction {
    let subject = match board.focus {
        Focus::Nodes => board.node().map(|row| row.node.agent_id.clone()),
        Focus::Tasks => board.task().map(|task| task.task_id),
    };
    subject.map_or(KeyAction::Nothing, KeyAction::Why)
}

fn type_filter(board: &mut TopState, code: KeyCode) {
    match code {
        KeyCode::Char(letter) => board.filter.push(letter),
        KeyCode::Backspace => _ = board.filter.pop(),
        KeyCode::Esc => {
            board.filter.clear();
            board.is_typing = false;
        }
        KeyCode::Enter => board.is_typing = false,
        _ => {}
    }
    board.arrange();
}

fn sort(board: &mut TopState, by: Sort) {
    board.sort = by;
    board.reverse = false;
    board.arrange();
}

fn other(focus: Focus) -> Focus {
    match focus {
        Focus::Nodes => Focus::Tasks,
        Focus::Tasks => Focus::Nodes,
    }
}

#[cfg(test)]
mod tests {
    use super::super::rows::tests::cluster;
    use super::*;

    fn type_in(board: &mut TopState, keys: &str) -> KeyAction {
        let mut action = KeyAction::Nothing;
        for letter in keys.chars() {
            let code = match letter {
                '\n' => KeyCode::Enter,
                '\t' => KeyCode::Tab,
                '\x1b' => KeyCode::Esc,
                letter => KeyCode::Char(letter),
            };
            action = press(board, &Event::Key(KeyEvent::new(code, KeyModifiers::NONE)));
        }
        action
    }

    #[test]
    fn keys_do_what_the_help_says() {
        let mut board = TopState::new("http://a:1".into(), cluster());
        assert_eq!(type_in(&mut board, "W"), KeyAction::Nothing);
        assert_eq!(board.sort, Sort::Wait);
        assert!(type_in(&mut board, "r") == KeyAction::Nothing && board.reverse);
        assert!(type_in(&mut board, "?") == KeyAction::Nothing && board.help);
        assert!(type_in(&mut board, "x") == KeyAction::Nothing && !board.help);
        assert_eq!(type_in(&mut board, "w"), KeyAction::Why("a".into()), "the node");
        assert_eq!(type_in(&mut board, "q"), KeyAction::Quit);
        let control_c = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        assert_eq!(press(&mut board, &Event::Key(control_c)), KeyAction::Quit);
    }

    #[test]
    fn a_task_ends_only_after_a_yes() {
        let mut board = TopState::new("http://a:1".into(), cluster());
        assert_eq!(type_in(&mut board, "/lent\n\tw"), KeyAction::Why("lent".into()));
        assert!(
            matches!(type_in(&mut board, "l"), KeyAction::Logs(task) if task.task_id == "lent")
        );
        assert_eq!(type_in(&mut board, "kn"), KeyAction::Nothing);
        assert!(
            matches!(type_in(&mut board, "ky"), KeyAction::Kill(task) if task.task_id == "lent")
        );
        assert_eq!(type_in(&mut board, "\x1b"), KeyAction::Nothing, "ends the filter");
        assert_eq!(board.tasks().len(), 2);
        assert_eq!(type_in(&mut board, "/none\nk"), KeyAction::Nothing);
        assert!(board.to_end.is_none(), "nothing is selected");
    }

    #[test]
    fn home_and_end_stay_in_the_list() {
        let mut board = TopState::new("http://a:1".into(), cluster());
        for code in [KeyCode::End, KeyCode::End, KeyCode::Home, KeyCode::Home, KeyCode::PageDown] {
            let event = Event::Key(KeyEvent::new(code, KeyModifiers::NONE));
            assert_eq!(press(&mut board, &event), KeyAction::Nothing);
            assert!(board.selected_node().is_some());
        }
    }
}
