//! `headroom why`: the reason why a task or a framework waits, or a node gets no new tasks.

use std::time::Duration;

use clap::Args;
use headroom_proto::v1::{
    AgentState, ExitCause, GetJobRequest, JobState, TaskState, TaskStatus, WhyAnswer, WhyRequest,
};
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::commands::job::time_use::{self, Shown};
use crate::commands::job::{logs, summary};
use crate::commands::queue::position::{Position, PositionRecord};
use crate::failure::Failure;
use crate::job_client::{self, Target};
use crate::render::json::{AbsenceRecord, AgentRecord};
use crate::render::output::{Output, Tone, cell};
use crate::render::protection::ProtectionRecord;
use crate::task_lookup;
use crate::{
    commands::lending,
    exit,
    render::{state, table},
};

const LAST_LINES: u32 = 5;

/// Explain why a job waits or is slow, or why a node gets no tasks
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom why web-3f9a01
  headroom why my-framework --json

Of a job that requests resources, it shows the position in the queue, who is in the way, and an estimated start.
Of one that runs or has finished, it shows where its time went.
Of a node or a running lent task, it also shows the protection and the limits that the guard has set.

Exit code 5 when it is pending or can never be scheduled, 0 otherwise.")]
pub(crate) struct WhyArgs {
    /// ID of a task, framework or agent, or name of a framework or node
    #[arg(value_name = "SUBJECT")]
    subject: String,
}

#[derive(Serialize)]
struct Answer<'a> {
    subject: &'a str,
    waiting: bool,
    impossible: bool,
    summary: &'a str,
    agents: Vec<AgentAnswer<'a>>,
    hints: &'a [String],
    /// Of a job or framework that requests resources.
    queue: Option<PositionRecord<'a>>,
    /// Of a job or task that has started. Of several tasks, it is their sum.
    time: Option<time_use::Record>,
    /// Of a node: the metrics and programs that it lacks.
    lacks: Vec<AbsenceRecord>,
    /// Of a node: what limits the CPUs that it lends, and until when.
    lending_notes: &'a [String],
    /// Of a node, or of the node of a running lent task.
    #[serde(flatten)]
    protection: ProtectionRecord,
}

/// The node that an answer is about.
struct Node {
    agent: AgentState,
    /// False: the subject is a lent task that runs there.
    is_subject: bool,
}

#[derive(Serialize)]
struct AgentAnswer<'a> {
    agent_id: &'a str,
    hostname: &'a str,
    reason: &'a str,
}

pub(crate) async fn why(args: &WhyArgs, client: &Client, output: Output) -> Result<u8, Failure> {
    let subject = args.subject.as_str();
    let answer = match of_job_or_other(subject, client).await {
        Err(Failure::NotFound { kind, .. }) => {
            match task_lookup::find(client, subject, "", Duration::ZERO).await? {
                Some(found) => match found.end() {
                    Some(end) => settled(subject, &end),
                    // Its node has returned only now.
                    None => ask(subject, client).await?,
                },
                None => return Err(task_lookup::unknown(client, kind, subject).await),
            }
        }
        answer => answer?,
    };
    let node = if answer.waiting { None } else { node(subject, client).await };
    let position =
        if answer.waiting && !answer.impossible { position(subject, client).await? } else { None };
    let is_node = node.as_ref().is_some_and(|node| node.is_subject);
    let target = if is_node { None } else { with_statistics(subject, client).await };
    let shown = target.as_ref().and_then(Shown::of);
    if output.json {
        let queue = position.as_ref().map(Position::record);
        let time = shown.and_then(|shown| shown.time_use()).map(Into::into);
        output.json(&Answer { queue, time, ..record(subject, &answer, node.as_ref()) })?;
    } else {
        print(&answer, position.as_ref(), output)?;
        for (label, text) in
            target.iter().flat_map(time_fields).filter(|(_, text)| !text.is_empty())
        {
            output.line(format!(
                "{} {}",
                output.paint(format!("{label}:"), Tone::Faint),
                table::clean(&text)
            ))?;
        }
        node.iter().flat_map(lines).try_for_each(|line| output.line(line))?;
    }
    Ok(if answer.waiting || answer.impossible { exit::WAITING } else { exit::OK })
}

/// A job of the caller comes before a task or framework of the same name, and a node before a finished job.
async fn of_job_or_other(subject: &str, client: &Client) -> Result<WhyAnswer, Failure> {
    let Some(target) = job_client::find(client, subject, None).await? else {
        return ask(subject, client).await;
    };
    let (job, state) = (&target.job, target.state());
    if state.is_final() && node(subject, client).await.is_some_and(|node| node.is_subject) {
        return ask(subject, client).await;
    }
    let details = match target.named_task() {
        Some(_) if state == JobState::Succeeded => String::new(),
        Some(task) => task.attempts.last().map(summary::exit).unwrap_or_default(),
        None => summary::details(job),
    };
    let summary = match state {
        JobState::Running | JobState::Waiting | JobState::Paused => {
            return ask(subject, client).await;
        }
        _ if state.is_final() => {
            let how = if state == JobState::Cancelled { "was" } else { "has" };
            format!("{} {how} {}", target.name(), state.word())
        }
        _ => format!("{} is {}", target.name(), state.word()),
    };
    let mut summary = if details.is_empty() { summary } else { format!("{summary}: {details}") };
    if let (Some(task), JobState::Failed | JobState::Failing) = (&target.task, state) {
        let lines =
            logs::last_failure_of(client, &task.attempts, LAST_LINES).await.unwrap_or_default();
        lines.lines().for_each(|line| summary.extend(["\n  ", &table::clean(line)]));
    }
    let is_due = job.next_start_ms.is_none_or(|next_ms| next_ms < now_ms());
    let mut answer = WhyAnswer::default();
    if state == JobState::Failing && is_due {
        // Something else than its delay keeps it from starting.
        answer = ask(subject, client).await.unwrap_or_default();
        summary.extend(["\n", &answer.summary].into_iter().filter(|_| answer.waiting));
    }
    if state == JobState::Failed {
        let job_or_task =
            if target.is_task { subject.to_owned() } else { format!("#{}", job.number) };
        answer.hints = ask(&job_or_task, client).await.unwrap_or_default().hints;
        answer.hints.retain(|hint| !summary.contains(hint));
    }
    Ok(WhyAnswer {
        summary,
        waiting: matches!(state, JobState::Failing | JobState::Scheduled),
        ..answer
    })
}

async fn with_statistics(subject: &str, client: &Client) -> Option<Target> {
    let request = GetJobRequest {
        job: Some(job_client::named(subject)),
        with_specification: true,
        attach: false,
    };
    Some(client.jobs().get_job(request).await.ok()?.into_inner().into())
}

fn time_fields(target: &Target) -> Vec<(&'static str, String)> {
    match Shown::of(target) {
        // The allocator's answer has the cause already.
        Some(shown @ Shown::Attempt(attempt)) if attempt.finished_ms.is_none() => shown.amounts(),
        // It is about the wait for the next attempt.
        Some(Shown::Attempt(_)) if !target.state().is_final() => Vec::new(),
        Some(shown) if has_ended_whatever_its_speed(target) => shown.amounts(),
        Some(shown) => [shown.amounts(), shown.diagnosis()].concat(),
        None => Vec::new(),
    }
}

fn has_ended_whatever_its_speed(target: &Target) -> bool {
    use ExitCause::{MemoryGrowth, MemoryLimit, Starved, StoppedEarly, TimeLimit};
    let culprit = target.job.result.as_ref().and_then(|result| result.attempt.as_ref());
    let is_about_speed =
        |cause| matches!(cause, TimeLimit | StoppedEarly | Starved | MemoryLimit | MemoryGrowth);
    matches!(target.state(), JobState::Failed | JobState::Cancelled)
        && culprit.is_some_and(|it| !is_about_speed(it.exit_cause()))
}

async fn position(subject: &str, client: &Client) -> Result<Option<Position>, Failure> {
    match job_client::find(client, subject, None).await? {
        Some(target) => Position::of_job(target.job.number, client).await,
        None => Position::of_framework(subject, client).await,
    }
}

fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().unsigned_abs()
}

pub(crate) async fn ask(subject: &str, client: &Client) -> Result<WhyAnswer, Failure> {
    let answer = client.operator().why(WhyRequest { subject: subject.to_owned() }).await;
    answer
        .map(tonic::Response::into_inner)
        .map_err(|e| client.failure("cannot tell", &e, Subject::Any(subject)))
}

/// The subject if it is a node, or the node of a running lent task. As in `Why`, tasks come first.
async fn node(subject: &str, client: &Client) -> Option<Node> {
    let cluster = client.cluster(false).await.ok()?;
    let mut lent = cluster.tasks.iter().filter(|task| task.revocable);
    let task = lent.find(|task| task.task_id == subject && task.state() == TaskState::Running);
    let name = task.map_or(subject, |task| &task.agent_id);
    let named = cluster.agents.iter().filter(|it| it.hostname == name || it.agent_id == name);
    // A node that was installed again has a second agent for a while.
    let agent = named.max_by_key(|agent| agent.connected)?.clone();
    Some(Node { agent, is_subject: task.is_none() })
}

/// What is printed below the allocator's answer.
fn lines(Node { agent, is_subject }: &Node) -> Vec<String> {
    let protection = agent.guard.as_ref().map(|guard| {
        let rest = if guard.limits.is_empty() { "; no limit on lent tasks is active" } else { "" };
        format!("{}: protection is {}{rest}", agent.hostname, guard.protection)
    });
    let mut lines = Vec::from_iter(protection);
    if *is_subject {
        lines.extend(lending::notes(agent));
        lines.extend(agent.guard.iter().flat_map(|guard| &guard.coverage).map(|it| {
            format!(
                "{} guard: {}",
                it.resource().word().replace('_', " "),
                crate::render::protection::coverage(it)
            )
        }));
        lines.extend(
            agent.absences.iter().map(|it| format!("it lacks {}: {}", it.signal, it.reason)),
        );
    } else {
        lines.extend(lending::limits(agent));
    }
    lines
}

/// For an ended task that only `FindTask` remembers.
fn settled(name: &str, end: &TaskStatus) -> WhyAnswer {
    let how = state::state_word(end.state);
    let summary = format!("task {name} has ended: {how}");
    WhyAnswer { summary, ..WhyAnswer::default() }
}

fn record<'a>(subject: &'a str, answer: &'a WhyAnswer, node: Option<&'a Node>) -> Answer<'a> {
    let own = node.filter(|node| node.is_subject).map(|node| &node.agent);
    let agents = answer.agents.iter();
    Answer {
        subject,
        waiting: answer.waiting,
        impossible: answer.impossible,
        summary: &answer.summary,
        agents: agents
            .map(|a| AgentAnswer {
                agent_id: &a.agent_id,
                hostname: &a.hostname,
                reason: &a.reason,
            })
            .collect(),
        hints: &answer.hints,
        queue: None,
        time: None,
        lacks: own.map(|agent| AgentRecord::from(agent).absences).unwrap_or_default(),
        lending_notes: own.map_or(&[], |agent| &agent.lending_notes),
        protection: node.and_then(|node| node.agent.guard.as_ref()).into(),
    }
}

fn print(answer: &WhyAnswer, position: Option<&Position>, output: Output) -> Result<(), Failure> {
    let tone = match (answer.impossible, answer.waiting) {
        (true, _) => Tone::Bad,
        (false, true) => Tone::Attention,
        (false, false) => Tone::Good,
    };
    output.line(output.paint(&answer.summary, tone))?;
    for (label, text) in position.map(Position::fields).unwrap_or_default() {
        output.line(format!("{} {text}", output.paint(format!("{label}:"), Tone::Faint)))?;
    }
    if !answer.agents.is_empty() {
        let mut table = output.table(&["NODE", "WHY NOT"]);
        for agent in &answer.agents {
            table.add_row([cell(&agent.hostname, Tone::Plain), cell(&agent.reason, Tone::Plain)]);
        }
        output.line(table)?;
    }
    answer
        .hints
        .iter()
        .try_for_each(|hint| output.line(format!("{} {hint}", output.paint("next:", Tone::Faint))))
}
