//! Reads an agent's memory before it is needed, as [`crate::machine`] does for many agents together.

use crate::model::{agents::Agent, filter::Hides};

impl Agent {
    /// Reads what an offer looks at, at least a part of each cache line.
    pub(crate) fn read(&self) -> u64 {
        let promised = self.total.amounts.0[0] ^ self.held.amounts.0[0] ^ self.offered.amounts.0[0];
        self.id.number() ^ promised ^ u64::from(self.connected) ^ self.lendable.0[0]
    }

    /// Reads what those fields point to.
    pub(crate) fn read_further(&self) -> u64 {
        let filters = |hides| self.filters(hides).read();
        self.free_ports.read() ^ filters(Hides::Promised) ^ filters(Hides::Lent)
    }

    /// Reads what no offer looks at, at least a part of each cache line.
    pub(crate) fn read_rest(&self) -> u64 {
        let Self { report, peaks, would_lend, forecast, tasks, instance, .. } = self;
        let report = report.lending_reason.len()
            ^ report.refusing_work.len()
            ^ report.tasks.len()
            ^ report.forecast_quality.len()
            ^ usize::from(report.joint_forecast.cpus_milli.is_some())
            ^ usize::from(report.usage.cpus_milli.is_some())
            ^ usize::from(report.cpu_day_peak.is_some());
        let lending = peaks.apart.0[0] ^ peaks.unforetold.0[0] ^ would_lend.0[0];
        let times = [self.reported, self.gone_since, self.drain_again];
        let times = times.iter().flatten().fold(0, |read, at| read ^ at.as_nanos());
        let counts = report ^ tasks.len() ^ instance.len() ^ usize::from(forecast.is_some());
        (counts ^ self.node.hostname.len()) as u64 ^ lending ^ times
    }
}
