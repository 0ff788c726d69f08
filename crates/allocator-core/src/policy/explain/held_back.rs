//! What keeps a node from lending more of one resource. It explains [`crate::policy::overcommit`].

use crate::{
    model::{agents::Agent, settings::Settings},
    policy::overcommit::{ceiling, forecast},
};
use headroom_types::{
    forecast::{Resource, Warmup},
    report::Usage,
    resources::Amounts,
};
use std::time::Duration;

/// A peak is worth a note if it exceeds the current usage by one in this many of the node's CPUs.
const NOTABLE_PEAK: u64 = 10;

/// One reason, as a clause about the node.
pub(super) struct Cause {
    pub(super) text: String,
    /// `None`: it depends on what others do.
    pub(super) changes_in: Option<Duration>,
    pub(super) hint: Option<String>,
}

impl Cause {
    const fn new(text: String, changes_in: Option<Duration>) -> Self {
        Self { text, changes_in, hint: None }
    }
}

/// One resource of one node. Amounts are in thousandths.
pub(super) struct Lender<'a> {
    pub(super) agent: &'a Agent,
    pub(super) resource: Resource,
    pub(super) settings: &'a Settings,
}

impl Lender<'_> {
    pub(super) const fn part(&self, amounts: Amounts) -> u64 {
        match self.resource {
            Resource::Cpus => amounts.cpus_milli(),
            Resource::Memory => amounts.memory_milli_mib(),
        }
    }

    pub(super) fn text(&self, milli: u64) -> String {
        let unit = match self.resource {
            Resource::Cpus if milli == 1_000 => "CPU",
            Resource::Cpus => "CPUs",
            Resource::Memory => "MiB",
        };
        format!("{} {unit}", self.number(milli))
    }

    const fn number(&self, milli: u64) -> f64 {
        match self.resource {
            Resource::Cpus => milli as f64 / 1e3,
            Resource::Memory => (milli / 1_000) as f64,
        }
    }

    /// Why less than `needs` is free to be lent. Never empty.
    pub(super) fn causes(&self, needs: u64) -> Vec<Cause> {
        let agent = self.agent;
        let ceiling = self.part(ceiling(agent.total.amounts, self.settings));
        let (lendable, lent) = (self.part(agent.lendable), self.part(agent.lent));
        let allowed = agent.report.max_lent_cpus_milli.filter(|_| self.resource == Resource::Cpus);
        let text = if let Some(allowed) = allowed.filter(|allowed| needs > *allowed) {
            format!("its setting lent_max_cpus allows {}", self.text(allowed))
        } else if needs > ceiling {
            format!("it never lends more than {}", self.text(ceiling))
        } else if needs <= lendable.saturating_sub(lent) {
            "the rest is in offers that frameworks have not answered yet".to_owned()
        } else if needs <= lendable {
            format!("other lent tasks hold {} until they finish", self.text(lent))
        } else {
            return self.kept_for_owners(ceiling - needs);
        };
        vec![Cause::new(text, None)]
    }

    /// What limits the lending of CPUs for a known time, whoever asks.
    pub(super) fn notes(&self) -> Vec<Cause> {
        let agent = self.agent;
        if agent.lends_only || !agent.connected {
            return Vec::new();
        }
        let notable = self.part(agent.total.amounts) / NOTABLE_PEAK;
        let peak = self.used_by_owners().and_then(|used| self.peak_above(used + notable));
        [self.new_node(), self.young_tasks(), peak].into_iter().flatten().collect()
    }

    /// Why the node keeps more than `spare` for its owners.
    fn kept_for_owners(&self, spare: u64) -> Vec<Cause> {
        let agent = self.agent;
        let unmeasured = || Cause::new("its usage is not measured yet".to_owned(), None);
        if agent.lends_only {
            return vec![self.used_by_owners().map_or_else(unmeasured, |used| self.in_use(used))];
        }
        let in_use = self.used_by_owners().filter(|used| *used > spare);
        let in_use = in_use.map(|used| self.in_use(used));
        let causes = [in_use, self.new_node(), self.young_tasks(), self.peak_above(spare)];
        let causes: Vec<_> = causes.into_iter().flatten().collect();
        if !causes.is_empty() {
            return causes;
        }
        let (forecast, measured) = forecast(&agent.report, agent.peaks);
        vec![self.of(measured).map_or_else(unmeasured, |_| {
            let kept = self.text(self.part(forecast.min(agent.total.amounts)));
            let text = format!(
                "it keeps {kept} free, the forecast for its guaranteed tasks and other processes"
            );
            Cause::new(text, None)
        })]
    }

    const fn of(&self, usage: Usage) -> Option<u64> {
        match self.resource {
            Resource::Cpus => usage.cpus_milli,
            Resource::Memory => usage.memory_milli_mib,
        }
    }

    /// What everything but lent tasks uses now. Of memory, guaranteed tasks are left out.
    fn used_by_owners(&self) -> Option<u64> {
        let agent = self.agent;
        match self.resource {
            Resource::Cpus => agent.report.owners_cpus_now_milli,
            Resource::Memory => Some(self.of(agent.usage())?.saturating_sub(self.part(agent.used))),
        }
    }

    fn in_use(&self, used: u64) -> Cause {
        let agent = self.agent;
        let is_cpus = self.resource == Resource::Cpus;
        let who = match is_cpus && !agent.held.amounts.is_zero() {
            true => "guaranteed tasks and other processes",
            false => "other processes",
        };
        let (used, total) = (self.number(used), self.text(self.part(agent.total.amounts)));
        let when = if agent.lends_only { "; what they free is lent within seconds" } else { "" };
        Cause::new(format!("{who} use {used} of its {total} now{when}"), None)
    }

    const fn warmup(&self) -> Option<Warmup> {
        match self.resource {
            Resource::Cpus => self.agent.report.cpu_warmup,
            Resource::Memory => self.agent.report.memory_warmup,
        }
    }

    fn new_node(&self) -> Option<Cause> {
        let left = self.warmup().map(|warmup| warmup.node).filter(|left| !left.is_zero())?;
        let text = format!("it is new and has its first forecast in about {}", span(left));
        Some(Cause::new(text, Some(left)))
    }

    fn young_tasks(&self) -> Option<Cause> {
        let warmup = self.warmup().filter(|warmup| warmup.young_requested > 0)?;
        let text = format!(
            "new guaranteed tasks count with their full request of {}, the oldest for about {} more",
            self.text(warmup.young_requested),
            span(warmup.oldest_young)
        );
        Some(Cause::new(text, Some(warmup.oldest_young)))
    }

    /// The peak of the last day, if it is above `milli`.
    fn peak_above(&self, milli: u64) -> Option<Cause> {
        let peak = self.agent.report.cpu_day_peak.filter(|_| self.resource == Resource::Cpus)?;
        (peak.peak as u64 > milli).then(|| Cause {
            text: format!(
                "it keeps {} free because of a peak {} ago ({} of them by other processes), which counts less in {}",
                self.text(peak.peak as u64),
                span(peak.age),
                self.number(peak.system as u64),
                span(peak.fades_in)
            ),
            changes_in: Some(peak.fades_in),
            hint: Some(format!(
                "if that peak was an exception: `headroom lending forget --node {}`",
                self.agent.node.hostname
            )),
        })
    }
}

/// A span with two units at most: `45s`, `9m 20s`, `23h 50m`.
pub(super) fn span(time: Duration) -> String {
    let seconds = time.as_secs().max(1);
    let [(large, unit), (small, small_unit)] = match seconds {
        ..60 => return format!("{seconds}s"),
        60..3_600 => [(seconds / 60, 'm'), (seconds % 60, 's')],
        _ => [(seconds / 3_600, 'h'), (seconds / 60 % 60, 'm')],
    };
    if small == 0 { format!("{large}{unit}") } else { format!("{large}{unit} {small}{small_unit}") }
}
