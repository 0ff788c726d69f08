//! How long a command goes on asking while the allocator, or a task's agent, is away.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use headroom_client::{Allocators, ClientError, Outage};
use headroom_jobs::engine::RESULT_RETURN_TIME;

use crate::client::Client;
use crate::duration;
use crate::failure::Failure;
use crate::render::output::{self, Output, Tone, paint};

/// Then the command fails.
const LONGEST: Duration = Duration::from_secs(60);
/// Pause between two attempts to connect.
const RETRY: Duration = Duration::from_millis(250);

/// Connects to the allocator. A command that runs or follows a task waits for one that is away, as it
/// does later on: a restart takes a moment. `most`: how long the task may wait for its place.
pub(crate) async fn connect(
    address: &Allocators,
    most: Option<Duration>,
    output: Output,
) -> Result<Client, Failure> {
    let wait = most.unwrap_or(LONGEST).min(LONGEST);
    let (since, mut is_told) = (Instant::now(), false);
    loop {
        let failure = match Client::connect(address).await {
            Ok(client) => return Ok(client),
            Err(error) => Failure::from(error),
        };
        if !failure.is_temporary() || since.elapsed() + RETRY >= wait {
            return Err(failure);
        }
        if !is_told {
            let next = failure.next().map(|next| format!("\n next: {next}")).unwrap_or_default();
            let text =
                format!("headroom: {failure}; trying again for {}{next}", duration::print(wait));
            output::note(paint(text, Tone::Faint, output.color_errors));
            is_told = true;
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// For all other commands. They wait for an election, but not for a single allocator that nobody may have started.
pub(crate) async fn connect_to_leader(
    address: &Allocators,
    output: Output,
) -> Result<Client, Failure> {
    match Client::connect(address).await {
        Err(ClientError::Unreachable { outage, .. })
            if outage != Outage::Unproven && !address.is_one() =>
        {
            connect(address, None, output).await
        }
        connected => Ok(connected?),
    }
}

/// Repeats calls that are safe to repeat. Clones share one window, so many calls together wait no longer than one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Retries {
    window: Arc<Mutex<RetryWindow>>,
    /// Until then, the time for which no allocator leads does not count.
    awaits_leader_until: Option<Instant>,
}

impl Retries {
    /// For a command that has waited for its job through any outage, and now needs its results. Their node gets as
    /// long to return as the cluster gives it.
    pub(crate) fn after_job() -> Self {
        let awaits_leader_until = Instant::now().checked_add(RetryWindow::OF_JOB.length);
        let window = RetryWindow { away_since: None, length: RESULT_RETURN_TIME };
        Self { window: Arc::new(Mutex::new(window)), awaits_leader_until }
    }

    /// Repeats `call` while the allocator or the node that it needs is away.
    pub(crate) async fn call<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        call: impl Fn() -> F,
    ) -> Result<T, Failure> {
        let first = call().await;
        self.repeat(first, call).await
    }

    /// As [`Self::call`], but it waits for a node only after a change of the leader, to which nodes have to return.
    pub(crate) async fn call_across_failover<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        call: impl Fn() -> F,
    ) -> Result<T, Failure> {
        match call().await {
            Err(failure) if failure.is_disconnection() => self.repeat(Err(failure), call).await,
            done => done,
        }
    }

    async fn repeat<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        mut result: Result<T, Failure>,
        call: impl Fn() -> F,
    ) -> Result<T, Failure> {
        while result.as_ref().is_err_and(|failure| self.should_repeat(failure, Instant::now())) {
            tokio::time::sleep(RETRY).await;
            result = call().await;
            if result.is_ok() {
                self.window().away_since = None;
            }
        }
        result
    }

    fn should_repeat(&self, failure: &Failure, now: Instant) -> bool {
        let mut window = self.window();
        if matches!(failure, Failure::Client(ClientError::Unreachable { .. }))
            && self.awaits_leader_until.is_some_and(|until| now < until)
            && let Some(since) = &mut window.away_since
        {
            *since = now;
        }
        failure.is_temporary() && window.is_open(false)
    }

    fn window(&self) -> MutexGuard<'_, RetryWindow> {
        self.window.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Begins with the first question that nobody answers.
#[derive(Debug)]
pub(crate) struct RetryWindow {
    away_since: Option<Instant>,
    length: Duration,
}

impl Default for RetryWindow {
    fn default() -> Self {
        Self { away_since: None, length: LONGEST }
    }
}

impl RetryWindow {
    /// For a command that waits for a job, which goes on without the allocator.
    pub(crate) const OF_JOB: Self =
        Self { away_since: None, length: Duration::from_secs(24 * 3_600) };

    /// Whether to ask again. Says so the first time.
    pub(crate) fn should_retry(&mut self, output: Output) -> bool {
        self.is_open(output.color_errors)
    }

    fn is_open(&mut self, has_color: bool) -> bool {
        let since = *self.away_since.get_or_insert_with(|| {
            let text = "headroom: the allocator or the task's agent is unreachable, trying again";
            output::note(paint(text, Tone::Faint, has_color));
            Instant::now()
        });
        since.elapsed() < self.length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_that_has_waited_for_its_job_waits_minutes_for_a_node() {
        let failure = Failure::Broken { action: "cannot copy it", message: String::new() };
        let repeats = [Retries::default(), Retries::after_job()].map(|retries| {
            // Two minutes have passed.
            let mut window = retries.window();
            window.length = window.length.saturating_sub(2 * LONGEST);
            drop(window);
            retries.should_repeat(&failure, Instant::now())
        });
        assert_eq!(repeats, [false, true]);
    }
}
