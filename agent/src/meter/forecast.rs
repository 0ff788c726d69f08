//! The node's forecast. It is updated in every step, and saved so that it survives a restart of the
//! agent.
//!
//! It uses the wall clock, so that daily patterns are recognised after a restart. If the clock is
//! set back, time stands still (crates/agent-core/src/forecast/machine.rs). CPU usage is averaged over some
//! seconds first.

use super::metered::TaskMeter;
use crate::{config::Config, node};
use headroom_agent_cgroups::Class;
use headroom_agent_core::forecast::{Averaging, NodeForecast, NodeTask};
use headroom_agent_state::checkpoint::{CheckpointError, load_or_quarantine_up_to, save_compact};
use headroom_linux::clock;
use headroom_types::{forecast::Warmup, report::Usage, resources::Amounts, time::Time};
use serde::{Deserialize, Serialize};
use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::{info, warn};

const FILE: &str = "forecast.json";
/// Version of the document. Other versions are ignored.
const VERSION: u32 = 2;
/// Interval of saving, and thus the most that a crash can lose. It equals one slot of the digest's
/// shorter ring.
const SAVE_EVERY: Duration = Duration::from_secs(300);
/// Enough for about 10,000 tasks. A larger document is not saved, which is logged.
const MAX_BYTES: u64 = 64 << 20;

#[derive(Serialize, Deserialize)]
struct Document {
    version: u32,
    node: NodeForecast,
}

/// The node's forecast and its file.
pub(super) struct Forecast {
    pub(super) node: NodeForecast,
    /// The node's resources: an upper limit for the system's usage.
    capacity: Amounts,
    averaging: Averaging,
    /// A buffer for the tasks of one step, reused to avoid allocations.
    tasks: Vec<NodeTask>,
    path: PathBuf,
    saved_at: Instant,
    saving: Option<JoinHandle<Result<(), CheckpointError>>>,
    /// Whether the last attempt to save failed. Logged only when it changes.
    save_failed: bool,
}

impl Forecast {
    /// Loads what an earlier agent learnt, or starts without data.
    pub(super) fn load(config: &Config) -> Self {
        let path = config.state_dir.join(FILE);
        let (node, averaging) = config.forecast().forecast(read(&path));
        Self {
            node,
            capacity: node::capacity(),
            averaging,
            tasks: Vec::new(),
            path,
            saved_at: Instant::now(),
            saving: None,
            save_failed: false,
        }
    }

    /// Records a step. `usages` has the same order as `meters`, and `system` is the usage of
    /// everything else.
    pub(super) fn observe(
        &mut self,
        meters: &mut [TaskMeter],
        usages: impl Iterator<Item = Usage>,
        system: Usage,
    ) {
        self.observe_at(
            Time::ZERO + headroom_server::clock::since_1970(),
            clock::now(),
            meters,
            usages,
            system,
        );
    }

    fn observe_at(
        &mut self,
        wall: Time,
        now: Time,
        meters: &mut [TaskMeter],
        usages: impl Iterator<Item = Usage>,
        system: Usage,
    ) {
        let guaranteed =
            meters.iter_mut().zip(usages).filter(|(task, _)| task.class == Class::Guaranteed);
        self.tasks.clear();
        self.tasks.extend(guaranteed.map(|(task, usage)| {
            let mut usage = self.averaging.task(now, &mut task.cpus, usage);
            if std::mem::take(&mut task.has_grown) {
                // One step without measurements makes it count as new: its new task has only begun.
                usage = Usage::default();
            }
            NodeTask { task: task.handle(), request: task.request, usage }
        }));
        let system = self.averaging.system(now, system);
        self.node.observe(wall, &self.tasks, system, self.capacity);
    }

    /// The highest usage expected of a task alone. Absent if [`NodeForecast::peak_to_keep_free`] does not
    /// include the task.
    pub(super) fn of_task(&self, task: &TaskMeter) -> Usage {
        match task.class {
            Class::Guaranteed => self.node.own_peak(task.handle()),
            Class::Revocable => Usage::default(),
        }
    }

    /// What has no forecast yet, of CPUs and of memory.
    pub(super) fn warmups(&self) -> [Warmup; 2] {
        self.node.warmups(&self.tasks)
    }

    /// The system's average starts again too: it would bring a recent peak back.
    pub(super) fn forget_cpu_peaks(&mut self) {
        self.node.forget_cpu_peaks();
        self.averaging.restart();
        info!("the node forgot its CPU peaks, as an operator ordered");
    }

    /// Saves the forecast when it is due, on another thread, because a slow disk must not delay
    /// reclaiming.
    pub(super) async fn save_late(&mut self) {
        if let Some(saving) = self.saving.take_if(|saving| saving.is_finished()) {
            match saving.await {
                Ok(saved) => self.log_result(&saved),
                Err(error) => warn!("the forecast was not saved: {error}"),
            }
        }
        if self.saving.is_none() && self.saved_at.elapsed() >= SAVE_EVERY {
            self.saved_at = Instant::now();
            let (path, document) = (self.path.clone(), self.document());
            self.saving = Some(spawn_blocking(move || save_compact(&path, &document, MAX_BYTES)));
        }
    }

    /// Saves the forecast immediately, before the agent stops.
    pub(super) async fn save(&mut self) {
        if let Some(saving) = self.saving.take() {
            let _ = saving.await;
        }
        let saved = save_compact(&self.path, &self.document(), MAX_BYTES);
        self.log_result(&saved);
    }

    fn document(&self) -> Document {
        Document { version: VERSION, node: self.node.clone() }
    }

    fn log_result(&mut self, saved: &Result<(), CheckpointError>) {
        if let Err(error) = saved
            && !self.save_failed
        {
            warn!("cannot save the forecast: {error}");
        }
        self.save_failed = saved.is_err();
    }
}

fn read(path: &Path) -> Option<NodeForecast> {
    let document = match load_or_quarantine_up_to::<Document>(path, MAX_BYTES) {
        Ok(Ok(document)) => document?,
        Ok(Err(reason)) => {
            warn!(
                "{} is damaged and was quarantined: {reason}; forecasts start without data",
                path.display()
            );
            return None;
        }
        Err(error) => {
            warn!("{error}; forecasts start without data");
            return None;
        }
    };
    if document.version != VERSION {
        warn!("{} has another version; forecasts start without data", path.display());
        return None;
    }
    info!("loaded forecasts from {}", path.display());
    Some(document.node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meter::Metered;
    use std::fs;

    const QUICK: (u64, u64) = (4, 12);

    fn config(dir: &Path) -> Config {
        Config {
            state_dir: dir.to_owned(),
            forecast_horizon_s: QUICK.0,
            forecast_memory_horizon_s: QUICK.1,
            forecast_average_s: 0,
            forecast_young_s: 0,
            ..Config::default()
        }
    }

    fn meters() -> Vec<TaskMeter> {
        let task = |handle, class| Metered {
            weight_cpus: 1.0,
            ran: None,
            handle,
            class,
            cgroup: None,
            name: handle.to_string(),
            request: Amounts::of(1_000, 64_000),
            workload: crate::meter::Workload::FrameworkTask,
        };
        let tasks = [task(1 << 32 | 1, Class::Guaranteed), task(1 << 32 | 2, Class::Revocable)];
        tasks.iter().map(|task| TaskMeter::new(task, Time::ZERO)).collect()
    }

    fn observe(forecast: &mut Forecast, meters: &mut [TaskMeter]) {
        let usage = Usage { cpus_milli: Some(100), memory_milli_mib: Some(2_000) };
        let usages = vec![usage; meters.len()];
        forecast.observe(meters, usages.into_iter(), usage);
    }

    #[tokio::test]
    async fn forecasts_survive_a_restart_and_a_damaged_file_is_set_aside() {
        let dir = tempfile::tempdir().unwrap();
        let config = config(dir.path());
        let mut meters = meters();
        let mut forecast = Forecast::load(&config);
        observe(&mut forecast, &mut meters);
        let system = node::capacity();
        let cold = forecast.node.peak_to_keep_free().or(Amounts::ZERO);
        assert_eq!(
            cold,
            system.plus(Amounts::of(1_000, 64_000)),
            "everything is kept free at first"
        );
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        observe(&mut forecast, &mut meters);
        let warm = forecast.node.peak_to_keep_free();
        assert!(warm.cpus_milli < Some(cold.cpus_milli()), "{warm:?}");
        assert!(warm.cpus_milli >= Some(200), "at least the current usage: {warm:?}");
        assert_eq!(forecast.of_task(&meters[1]), Usage::default(), "lent tasks have no forecast");
        assert_eq!(forecast.of_task(&meters[0]).cpus_milli, Some(100));
        forecast.save().await;

        let mut again = Forecast::load(&config);
        assert_eq!(again.node, forecast.node);
        observe(&mut again, &mut meters);
        assert!(
            again.node.peak_to_keep_free().cpus_milli < Some(cold.cpus_milli()),
            "it starts with data"
        );

        let path = dir.path().join(FILE);
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, &text[..text.len() / 2]).unwrap();
        let fresh = Forecast::load(&config);
        assert_eq!(fresh.node, config.forecast().forecast(None).0);
        assert!(dir.path().join("forecast.json.bad").exists() && !path.exists());
        assert_eq!(Forecast::load(&config).node, fresh.node, "the damaged file is gone");
    }

    /// E3: 12 busy seconds of other programs kept an idle node from lending for a day.
    #[test]
    fn a_short_burst_of_other_programs_keeps_little_from_being_lent() {
        let dir = tempfile::tempdir().unwrap();
        let config = Config { state_dir: dir.path().to_owned(), ..Config::default() };
        let mut forecast = Forecast::load(&config);
        let mut observe = |from: u64, seconds: u64, cpus_milli| {
            let system = Usage { cpus_milli: Some(cpus_milli), memory_milli_mib: Some(1_000) };
            for second in from..from + seconds {
                let now = Time::from_millis(1_800_000_000_000 + second * 1_000);
                forecast.observe_at(now, now, &mut [], std::iter::empty(), system);
            }
            (
                forecast.node.peak_to_keep_free().cpus_milli.unwrap(),
                forecast.node.cpu_day_peak().unwrap(),
            )
        };
        let (idle, _) = observe(0, 1_200, 100);
        let (after, peak) = observe(1_200, 12, 2_000);
        assert!(after < idle + 200, "{idle} -> {after}");
        assert!(peak.system > 150.0 && peak.fades_in > Duration::from_secs(23 * 3_600), "{peak:?}");
        let (long, _) = observe(1_212, 1_200, 2_000);
        assert!(long > 1_900, "a long load counts in full: {long}");
    }

    #[tokio::test]
    async fn a_failed_save_does_no_harm() {
        let dir = tempfile::tempdir().unwrap();
        let mut forecast = Forecast::load(&config(&dir.path().join("not there")));
        forecast.save().await;
        assert!(forecast.save_failed);
        observe(&mut forecast, &mut meters());
    }
}
