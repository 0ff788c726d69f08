//! A window above the lists: the answer to a question, or a task's output.

use std::collections::VecDeque;

use tokio::sync::mpsc;

use crate::client::Client;
use crate::commands::why;
use crate::failure::Failure;
use crate::log_reader::{LogReader, POLL, Stream};

/// Maximum number of lines that a window keeps. The oldest ones are dropped.
const MAX_LINES: usize = 1_000;
/// Maximum number of pieces of output between the reader and the window.
const MAX_PIECES: usize = 4;

#[derive(Debug)]
pub(crate) struct Popup {
    pub(crate) title: String,
    lines: VecDeque<String>,
    /// More text to come; dropping it ends its source.
    more: Option<mpsc::Receiver<String>>,
}

impl Popup {
    pub(crate) fn new(title: String, text: &str) -> Self {
        let mut popup = Popup { title, lines: VecDeque::new(), more: None };
        popup.add(text);
        popup
    }

    /// Why a task waits, or a node gets no work.
    pub(crate) async fn why(subject: &str, client: &Client) -> Self {
        let title = format!("why {subject}");
        let answer = match why::ask(subject, client).await {
            Ok(answer) => answer,
            Err(failure) => return Popup::failed(title, &failure),
        };
        let agents = answer.agents.iter().map(|at| format!("{}: {}", at.hostname, at.reason));
        let hints = answer.hints.iter().map(|hint| format!("next: {hint}"));
        let lines: Vec<_> =
            [answer.summary.clone()].into_iter().chain(agents).chain(hints).collect();
        Popup::new(title, &lines.join("\n"))
    }

    /// The output of a task, which goes on until the window closes.
    pub(crate) fn logs(task: &str, framework: &str, client: &Client) -> Self {
        let (tell, more) = mpsc::channel(MAX_PIECES);
        let mut reader = LogReader::new(client, task, framework, Stream::Stdout.name());
        tokio::spawn(async move {
            loop {
                let (text, ended) = match reader.next().await {
                    Ok(piece) => (String::from_utf8_lossy(&piece.data).into_owned(), piece.ended),
                    Err(status) => (format!("\ncannot read it: {}", status.message()), true),
                };
                let is_idle = text.is_empty();
                let text = if ended { text + "\n(that is all)" } else { text };
                if tell.send(text).await.is_err() || ended {
                    return;
                }
                if is_idle {
                    tokio::time::sleep(POLL).await;
                }
            }
        });
        Popup { more: Some(more), ..Popup::new(format!("output of {task}"), "") }
    }

    pub(crate) fn failed(title: String, failure: &Failure) -> Self {
        let next = failure.next().map(|next| format!("\nnext: {next}")).unwrap_or_default();
        Popup::new(title, &format!("{failure}{next}"))
    }

    /// Waits for more text; for ever if there is none.
    pub(crate) async fn next(&mut self) -> String {
        let text = match &mut self.more {
            Some(more) => more.recv().await,
            None => None,
        };
        match text {
            Some(text) => text,
            None => std::future::pending().await,
        }
    }

    /// Adds text, whose first line may go on with the last one.
    pub(crate) fn add(&mut self, text: &str) {
        for (at, line) in text.split('\n').enumerate() {
            // Of a progress bar, only its last state is left.
            let bare = line.trim_end_matches('\r');
            let state = bare.rsplit('\r').next().unwrap_or_default();
            let line = state.replace('\t', "    ").replace(char::is_control, " ");
            match self.lines.back_mut() {
                Some(last) if at == 0 && bare.contains('\r') => *last = line,
                Some(last) if at == 0 => last.push_str(&line),
                _ => self.lines.push_back(line),
            }
        }
        let surplus = self.lines.len().saturating_sub(MAX_LINES);
        self.lines.drain(..surplus);
    }

    /// The last lines, at most `count`.
    pub(crate) fn last(&self, count: usize) -> impl Iterator<Item = &str> {
        let end = self.lines.len() - usize::from(self.lines.back().is_some_and(String::is_empty));
        self.lines.range(end.saturating_sub(count)..end).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_arrives_in_pieces_and_is_bounded() {
        let mut popup = Popup::new("x".into(), "");
        for text in ["a\nb", "b\n5%\r6%", "\n\x1b[1mend\n"] {
            popup.add(text);
        }
        assert_eq!(popup.last(9).collect::<Vec<_>>(), ["a", "bb", "6%", " [1mend"]);
        assert_eq!(popup.last(1).collect::<Vec<_>>(), [" [1mend"]);
        popup.add(&"line\n".repeat(2 * MAX_LINES));
        assert!(popup.last(usize::MAX).count() < MAX_LINES);
    }
}
