//! How long a command goes on asking while the allocator, or a task's agent, is away.

use std::time::{Duration, Instant};

use headroom_client::Allocators;

use crate::client::Client;
use crate::duration;
use crate::failure::Failure;
use crate::output::{self, Output, Tone, paint};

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

/// Begins with the first question that nobody answers.
#[derive(Debug, Default)]
pub(crate) struct RetryWindow {
    away_since: Option<Instant>,
}

impl RetryWindow {
    /// Whether to ask again. Says so the first time.
    pub(crate) fn should_retry(&mut self, output: Output) -> bool {
        let since = *self.away_since.get_or_insert_with(|| {
            let text = "headroom: the allocator or the task's agent is unreachable, trying again";
            output::note(paint(text, Tone::Faint, output.color_errors));
            Instant::now()
        });
        since.elapsed() < LONGEST
    }
}
