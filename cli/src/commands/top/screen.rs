//! Controls the terminal during the live view, and restores it even after an error or a panic.

use crossterm::event::EventStream;
use headroom_proto::v1::{Cluster, OperatorKillRequest};
use ratatui::DefaultTerminal;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;

use super::keys::{self, KeyAction};
use super::popup::Popup;
use super::state::TopState;
use super::view;
use crate::client::{Client, Subject, Translate as _};
use crate::commands::{agents, owners};
use crate::failure::Failure;
use crate::render::output::Output;
use crate::signals::Signals;

/// A terminal in raw mode. After a panic, ratatui's hook restores it.
struct Screen {
    terminal: DefaultTerminal,
}

impl Screen {
    fn take() -> Result<Self, Failure> {
        let taken = ratatui::try_init();
        let terminal = taken.map_err(|source| {
            // The setup may have succeeded in part.
            ratatui::restore();
            Failure::Io { action: "cannot take over the terminal", source }
        })?;
        Ok(Screen { terminal })
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        ratatui::restore();
    }
}

/// Shows the live view until the user quits.
pub(crate) async fn show(
    mut board: TopState,
    snapshots: &mut mpsc::Receiver<Result<Cluster, Failure>>,
    client: &Client,
    color: bool,
) -> Result<(), Failure> {
    let (mut signals, _) = Signals::listen()?;
    let mut screen = Screen::take()?;
    let mut events = EventStream::new();
    loop {
        let drawn = screen.terminal.draw(|frame| view::draw(frame, &board, color));
        drawn.map_err(|source| Failure::Io { action: "cannot draw", source })?;
        tokio::select! {
            event = events.next() => match event {
                Some(Ok(event)) => match keys::press(&mut board, &event) {
                    KeyAction::Quit => return Ok(()),
                    KeyAction::Nothing => {}
                    action => board.popup = Some(answer(action, client).await),
                },
                Some(Err(source)) => {
                    return Err(Failure::Io { action: "cannot read the keyboard", source });
                }
                None => return Ok(()),
            },
            Some(snapshot) = snapshots.recv() => board.take(snapshot),
            text = more(&mut board.popup) => {
                if let Some(popup) = &mut board.popup {
                    popup.add(&text);
                }
            }
            _ = signals.next() => return Ok(()),
        }
    }
}

async fn more(popup: &mut Option<Popup>) -> String {
    match popup {
        Some(popup) => popup.next().await,
        None => std::future::pending().await,
    }
}

async fn answer(action: KeyAction, client: &Client) -> Popup {
    match action {
        KeyAction::Why(subject) => Popup::why(&subject, client).await,
        KeyAction::Logs(task) => Popup::logs(&task.task_id, &task.framework_id, client),
        KeyAction::Owners(node) => match agents::find(&node, client).await {
            Ok(node) => {
                let plain = Output { json: false, color: false, color_errors: false };
                let title = format!("services on {}", node.hostname);
                // The popup has a margin and a border on each side.
                let columns = crate::render::table::room().map(|columns| columns.saturating_sub(6));
                Popup::new(title, &owners::page(&[node], columns, plain))
            }
            Err(failure) => Popup::failed(format!("services on {node}"), &failure),
        },
        KeyAction::Kill(task) => {
            let title = format!("end {}", task.task_id);
            let request = OperatorKillRequest {
                task_id: task.task_id.clone(),
                framework_id: task.framework_id,
                grace_ms: None,
            };
            let subject = Subject::Task(&task.task_id);
            match client.operator().kill_task(request).await {
                Ok(_) => {
                    Popup::new(title, "It got SIGTERM, and gets SIGKILL after its grace period.")
                }
                Err(error) => {
                    Popup::failed(title, &client.failure("cannot kill it", &error, subject))
                }
            }
        }
        KeyAction::Nothing | KeyAction::Quit => Popup::new(String::new(), ""),
    }
}
