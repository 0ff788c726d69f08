//! Starts the programs that count network bytes and pace lent traffic.

use aya::{Btf, Ebpf};

use super::{Pacing, Probe, btf::KernelBtf, network, object::Settings};

pub const SIGNAL_NETWORK: &str = "network bytes";
pub const SIGNAL_PACING: &str = "queueing of lent traffic";

impl Probe {
    /// Adds the offsets of socket fields to `settings`.
    pub(super) fn prepare_sockets(&mut self, btf: &KernelBtf, settings: &mut Settings) {
        match network::offsets(btf) {
            Ok(offsets) => settings.offsets.extend(offsets),
            Err(reason) => {
                self.lose_network_bytes(&reason);
                self.add_absence(SIGNAL_PACING, &reason);
            }
        }
    }

    pub(super) fn start_sockets(&mut self, ebpf: &mut Ebpf, btf: &Btf) {
        if self.absences.iter().any(|absence| absence.signal == SIGNAL_PACING) {
            return;
        }
        // Without the rows of `sched_switch`, an absence already says why.
        if let Some(sched) = &mut self.sched {
            match network::count_bytes(ebpf, btf) {
                Ok(()) => sched.has_network_bytes = true,
                Err(reason) => self.lose_network_bytes(&reason),
            }
        }
        self.pacing = self.ok_or_absence(SIGNAL_PACING, Pacing::load(ebpf, btf));
    }

    /// Keeps the first reason.
    pub(super) fn lose_network_bytes(&mut self, reason: &str) {
        if self.absences.iter().all(|absence| absence.signal != SIGNAL_NETWORK) {
            self.add_absence(SIGNAL_NETWORK, reason);
        }
    }

    /// Hands the pacing programs to `start`. Its error becomes an absence.
    pub fn start_pacing<T>(
        &mut self,
        start: impl FnOnce(Pacing) -> Result<T, String>,
    ) -> Option<T> {
        start(self.pacing.take()?).map_err(|reason| self.add_absence(SIGNAL_PACING, &reason)).ok()
    }
}
