//! Writes the events of a job: sentences on standard error, or JSON lines on standard output.

use headroom_proto::v1::{JobRecord, TaskAttempt, WhyAnswer, WhyRequest};
use serde_json::{Value, json};

use crate::client::Client;
use crate::render::outcome::RunOutcome;
use crate::render::output::{Output, Tone, note, paint};
use crate::render::state;

/// Maximum number of nodes in a message. `headroom why` lists all.
const MOST_NODES: usize = 3;

/// Writes the events of one job.
#[derive(Debug, Clone)]
pub(crate) struct EventWriter {
    output: Output,
    verbose: bool,
    task_id: String,
}

impl EventWriter {
    pub(crate) fn new(output: Output, verbose: bool, task_id: &str) -> Self {
        EventWriter { output, verbose, task_id: task_id.into() }
    }

    pub(super) const fn is_json(&self) -> bool {
        self.output.json
    }

    /// Writes an event that only `--verbose` and JSON show.
    pub(crate) fn detail(&self, event: &str, text: &str, fields: Value) {
        if self.output.json || self.verbose {
            self.say(event, text, fields);
        }
    }

    /// Writes an event that is always shown.
    pub(crate) fn say(&self, event: &str, text: &str, fields: Value) {
        if !self.output.json {
            let text = paint(format!("headroom: {text}"), Tone::Faint, self.output.color_errors);
            return note(text);
        }
        let mut line = json!({ "event": event, "task_id": self.task_id });
        if let (Value::Object(line), Value::Object(fields)) = (&mut line, fields) {
            line.extend(fields);
        }
        // A closed output is noticed where the task's output is written.
        let _ = self.output.json(&line);
    }

    /// Writes a change of the task's state.
    pub(crate) fn state(&self, status: &TaskAttempt) {
        let word = state::state_word(status.state);
        let reason = state::reason_word(status.reason);
        let mut text = format!("{} is {word}", status.task_id);
        if !status.message.is_empty() {
            text += &format!(" ({})", status.message);
        }
        let fields = json!({
            "task_id": status.task_id, "state": word, "reason": reason, "agent_id": said(&status.agent_id),
            "message": said(&status.message), "exit_code": status.exit_code,
            "signal": status.signal,
        });
        if word == "unreachable" {
            self.say("state", &format!("{text}; it may still run, waiting for its node"), fields);
        } else {
            self.detail("state", &text, fields);
        }
    }

    /// Writes why the job waits.
    pub(crate) fn why(&self, answer: &WhyAnswer) {
        let fields = json!({
            "summary": answer.summary, "impossible": answer.impossible, "hints": answer.hints,
        });
        let mut text = answer.summary.clone();
        for agent in answer.agents.iter().take(MOST_NODES) {
            text += &format!("\nheadroom:   {}: {}", agent.hostname, agent.reason);
        }
        for hint in &answer.hints {
            text += &format!("\nheadroom:   {hint}");
        }
        if answer.impossible {
            text += "\nheadroom:   it stays queued until you cancel it, or until the cause is gone";
        }
        self.say("waiting", &text, fields);
    }

    /// Writes the end of the run.
    pub(crate) fn ending(&self, ending: &RunOutcome) {
        if self.output.json {
            let fields = json!({
                "exit_code": ending.code, "message": ending.message, "hint": ending.hint,
            });
            return self.say("ended", "", fields);
        }
        if let Some(message) = &ending.message {
            let color = self.output.color_errors;
            let headroom = paint("headroom:", Tone::Bad, color);
            // The node's messages can be whole sentences.
            let colon = if message.starts_with("it ")
                || message.starts_with("its ")
                || message.starts_with("the ")
            {
                ":"
            } else {
                ""
            };
            note(format_args!("{headroom} {}{colon} {message}", self.task_id));
        }
        if let Some(hint) = &ending.hint {
            let next = paint("    next:", Tone::Faint, self.output.color_errors);
            note(format_args!("{next} {hint}"));
        }
    }
}

/// Why a job waits. `None`: it does not, or the allocator does not say; nothing depends on that.
pub(crate) async fn why_it_waits(client: &Client, number: u64) -> Option<WhyAnswer> {
    let answer = client.operator().why(WhyRequest { subject: format!("#{number}") }).await;
    Some(answer.ok()?.into_inner()).filter(|answer| answer.waiting || answer.impossible)
}

/// The same, but only if the job can never start.
pub(crate) async fn why_it_never_starts(client: &Client, number: u64) -> Option<WhyAnswer> {
    why_it_waits(client, number).await.filter(|why| why.impossible)
}

/// For commands that return before the job starts.
pub(crate) async fn warn_if_it_never_starts(client: &Client, job: &JobRecord, output: Output) {
    if !output.json
        && let Some(why) = why_it_never_starts(client, job.number).await
    {
        EventWriter::new(output, false, &job.name).why(&why);
    }
}

fn said(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
