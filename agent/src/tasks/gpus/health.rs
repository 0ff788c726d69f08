//! Which of the node's GPUs take tasks.

use super::Gpu;
use std::collections::BTreeMap;
use tokio::sync::watch;
use tracing::{info, warn};

/// A GPU takes no new tasks after this many faulty measurements in a row: a driver may be busy for a
/// moment.
const MEASUREMENTS: u32 = 3;

/// The GPUs that take no new tasks, by id, with the reasons.
pub type Faults = BTreeMap<String, String>;

/// Watches the GPUs that the agent found when it started.
#[derive(Debug)]
pub struct Health {
    known: Vec<String>,
    /// How many measurements in a row found a fault.
    faulty: BTreeMap<String, u32>,
    faults: watch::Sender<Faults>,
}

impl Health {
    /// The faults go to all receivers.
    #[must_use]
    pub fn new(gpus: &[Gpu]) -> (Self, watch::Receiver<Faults>) {
        let (faults, receiver) = watch::channel(Faults::new());
        let known = gpus.iter().map(|gpu| gpu.uuid.clone()).collect();
        (Self { known, faulty: BTreeMap::new(), faults }, receiver)
    }

    /// Compares a measurement with the GPUs that were found at the start.
    pub(super) fn observe(&mut self, measured: &[Gpu]) {
        let mut now = Faults::new();
        for uuid in &self.known {
            let fault = match measured.iter().find(|gpu| gpu.uuid == *uuid) {
                Some(gpu) => gpu.fault.clone(),
                None => Some("it does not answer".to_owned()),
            };
            let Some(fault) = fault else {
                self.faulty.remove(uuid);
                continue;
            };
            let count = self.faulty.entry(uuid.clone()).or_default();
            *count = count.saturating_add(1);
            if *count >= MEASUREMENTS {
                now.insert(uuid.clone(), fault);
            }
        }
        self.faults.send_if_modified(|faults| {
            for (uuid, fault) in now.iter().filter(|(uuid, _)| !faults.contains_key(*uuid)) {
                warn!("{uuid} takes no new tasks: {fault}");
            }
            for uuid in faults.keys().filter(|uuid| !now.contains_key(*uuid)) {
                info!("{uuid} takes tasks again");
            }
            let has_changed = *faults != now;
            *faults = now;
            has_changed
        });
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::gpu, *};

    #[test]
    fn a_gpu_is_left_out_until_it_answers_again() {
        let (mut health, mut faults) = Health::new(&[gpu(0), gpu(1)]);
        let ill = Gpu { fault: Some("2 errors".into()), ..gpu(0) };
        for _ in 1..MEASUREMENTS {
            health.observe(std::slice::from_ref(&ill));
        }
        health.observe(&[gpu(0)]);
        assert_eq!(
            *faults.borrow_and_update(),
            BTreeMap::from([("GPU-1".to_owned(), "it does not answer".to_owned())])
        );
        for _ in 0..MEASUREMENTS {
            health.observe(&[gpu(1), ill.clone()]);
        }
        assert_eq!(
            *faults.borrow_and_update(),
            BTreeMap::from([("GPU-0".to_owned(), "2 errors".to_owned())])
        );
        health.observe(&[gpu(1), ill]);
        assert!(!faults.has_changed().unwrap(), "nothing new");
    }
}
