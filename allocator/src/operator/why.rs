//! `Why`: the reason why something waits, as far as the caller may see it.

use crate::{
    driver::{CallError, Driver},
    jobs::{self, admission::missing_right},
    rights::{Rights, visibility::ViewScope},
};
use headroom_allocator_core::{
    command::FrameworkInfo,
    explain::{Visibility, Why},
    machine::State,
    time::Time,
};
use headroom_proto::v1;
use tokio::task::spawn_blocking;
use tonic::Status;

pub(super) async fn why(
    driver: &Driver,
    rights: &Rights,
    subject: String,
) -> Result<v1::WhyAnswer, Status> {
    let named = subject.clone();
    let (mut why, waiting_job) = if rights.are_all() {
        driver
            .query(move |machine, now| explain(machine.state(), now, &named, &ViewScope::All))
            .await?
    } else {
        // Looking users up may be slow.
        let (view, principal) = (driver.view().await?, rights.principal.clone());
        let explain =
            move || explain(&view.state, view.now, &named, &ViewScope::of(&principal, &view.state));
        spawn_blocking(explain).await.map_err(|_| CallError::Stopped)?
    };
    if let Some(info) = waiting_job
        && let Some(missing) = missing_right(&rights.settings, &info).await
    {
        let hints = vec!["grant the right again, or stop the job: `headroom job stop`".to_owned()];
        let summary = format!("{subject} does not start: {missing}");
        why = Some(Why { summary, hints, waiting: true, ..Why::default() });
    }
    let mut why = why.ok_or_else(|| {
        Status::not_found(format!("no task, framework or node is called {subject:?}"))
    })?;
    if !rights.see_others() {
        why.hide_other_frameworks();
    }
    let agents = why.agents.into_iter().map(|(agent, hostname, reason)| v1::WhyAgent {
        agent_id: agent.to_string(),
        hostname,
        reason,
    });
    let Why { summary, hints, waiting, impossible, .. } = why;
    Ok(v1::WhyAnswer { summary, agents: agents.collect(), hints, waiting, impossible })
}

/// The answer, and the framework of the subject if that is a job with a task to start.
fn explain(
    state: &State,
    now: Time,
    subject: &str,
    visibility: &ViewScope,
) -> (Option<Why>, Option<FrameworkInfo>) {
    let shown = |id| match (visibility.is_whole(id), visibility.lists(id)) {
        (true, _) => Visibility::Whole,
        (false, true) => Visibility::Listed,
        (false, false) => Visibility::Hidden,
    };
    let mut why = state.why_for(now, subject, &shown);
    let job =
        jobs::why::named(state, subject).find(|(framework, _)| visibility.lists(framework.id));
    let Some((framework, job)) = job else { return (why, None) };
    if let Some((summary, hints)) = jobs::why::why(state, subject, framework, &job) {
        let known = why.unwrap_or(Why { waiting: true, ..Why::default() });
        why = Some(Why { summary, hints, ..known });
    }
    (why, jobs::why::waits(framework, &job).then(|| framework.info.clone()))
}
