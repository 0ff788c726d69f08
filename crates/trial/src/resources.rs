//! Compares the owners' disks, page cache and network in the pairs of a trial, and names the resource that
//! hurts.

use std::collections::BTreeSet;

use serde::Serialize;

use super::statistics::{self, Comparison, MATTERS, Verdict, mean};
use super::window::{Activity, Pair};

/// A pair counts if the owner waited this often in one of its windows.
const LEAST_WAITS: f64 = 10.0;
/// A latency matters only if it has also grown by this share.
const MATTERS_TO_LATENCY: f64 = 0.1;
/// This many more refaults a second matter: 1 MiB in pages of 4 KiB.
const MATTERS_REFAULTS_PER_S: f64 = 256.0;
/// Throughput matters if it falls by this share.
const MATTERS_TO_THROUGHPUT: f64 = 0.1;
/// Lent tasks that move fewer bytes a second are not suspected of filling a disk or a link.
const LEAST_LENT_BYTES_PER_S: f64 = 1e6;
/// An owner that moves fewer bytes a second has no throughput to compare.
const LEAST_OWNER_BYTES_PER_S: f64 = 1e4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    Cpu,
    Disk,
    PageCache,
    Network,
}

impl Resource {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cpu => "the CPU",
            Self::Disk => "the disk",
            Self::PageCache => "the page cache",
            Self::Network => "the network",
        }
    }
}

/// The resource on which lent work hurts most.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Cause {
    pub resource: Resource,
    /// Null: only the probe shows harm.
    pub owner: Option<String>,
    /// False: it is the likeliest one, but its own metric does not prove harm.
    pub is_proven: bool,
}

/// The comparisons of all owners.
#[derive(Debug, Serialize)]
pub struct Resources {
    /// Waits for a CPU, as shares of an owner's computing and waiting time.
    #[serde(rename = "owners")]
    pub cpu: Vec<Comparison>,
    /// Mean latency of reads and synchronous writes, in milliseconds.
    pub disk: Vec<Comparison>,
    /// Mean duration of fsync, in milliseconds.
    pub fsync: Vec<Comparison>,
    /// Refaults a second.
    pub page_cache: Vec<Comparison>,
    /// Bytes a second. Empty if lent tasks hardly used the network.
    pub network: Vec<Comparison>,
}

/// How often an owner waited for something, and for how many seconds.
type Waits = fn(&Activity) -> Option<(f64, f64)>;
const DISK: Waits = |it| it.disk_requests.zip(it.disk_wait_s);
const FSYNC: Waits = |it| it.fsyncs.zip(it.fsync_wait_s);

/// The seconds that an owner lost beside lent tasks, compared with its activity alone.
type LostTime = fn(&Activity, &Activity) -> Option<f64>;

impl Resources {
    pub fn of(pairs: &[Pair], window_s: f64) -> Self {
        let each = |compare: &dyn Fn(&str) -> Option<Comparison>| {
            names(pairs).filter_map(compare).collect()
        };
        let is_shared = lent_peak(pairs, Resource::Network) >= LEAST_LENT_BYTES_PER_S;
        Self {
            cpu: statistics::owners(pairs),
            disk: each(&|name| latency(pairs, name, DISK, &statistics::T_95)),
            fsync: each(&|name| latency(pairs, name, FSYNC, &statistics::T_95)),
            page_cache: each(&|name| refaults(pairs, name, window_s)),
            network: each(&|name| throughput(pairs, name, window_s).filter(|_| is_shared)),
        }
    }

    pub fn all(&self) -> impl Iterator<Item = &Comparison> {
        [&self.cpu, &self.disk, &self.fsync, &self.page_cache, &self.network].into_iter().flatten()
    }

    /// `None`: nobody is shown to be harmed. Any resource can lower an owner's throughput, so the network is
    /// named only if no other one is.
    pub fn cause(&self, pairs: &[Pair], is_probe_harmed: bool) -> Option<Cause> {
        let is_harmed = |it: &Comparison| it.verdict == Verdict::Harmed;
        let proven = self.costliest(pairs, is_harmed);
        let slowed = self.network.iter().find(|it| is_harmed(it));
        if proven.is_some() || !(is_probe_harmed || slowed.is_some()) {
            return proven;
        }
        let likely = self.costliest(pairs, |it| it.beside_lent - it.alone > it.matters);
        let is_busy = |resource| lent_peak(pairs, resource) >= LEAST_LENT_BYTES_PER_S;
        let resource = if is_busy(Resource::Network) {
            Resource::Network
        } else if is_busy(Resource::Disk) && self.disk.is_empty() && self.fsync.is_empty() {
            Resource::Disk
        } else {
            // Shared caches and cores slow a service without making it wait.
            Resource::Cpu
        };
        let owner = slowed.map(|it| it.name.clone());
        Some(likely.unwrap_or(Cause { resource, owner, is_proven: false }))
    }

    /// Of the lines that `is_wanted`, the one by which an owner lost most time.
    fn costliest(&self, pairs: &[Pair], is_wanted: impl Fn(&Comparison) -> bool) -> Option<Cause> {
        let tables: [(Resource, &[Comparison], LostTime); 4] = [
            (Resource::Cpu, &self.cpu, |b, a| slower_s((b.cpu_s, b.wait_s?), (a.cpu_s, a.wait_s?))),
            (Resource::Disk, &self.disk, |b, a| slower_s(DISK(b)?, DISK(a)?)),
            (Resource::Disk, &self.fsync, |b, a| slower_s(FSYNC(b)?, FSYNC(a)?)),
            (Resource::PageCache, &self.page_cache, |b, a| further_requests_s(DISK(b)?, DISK(a)?)),
        ];
        let lines = tables.into_iter().flat_map(|(resource, lines, lost_s)| {
            lines.iter().filter(|it| is_wanted(it)).map(move |it| {
                let lost = activities(pairs, &it.name).filter_map(|(b, a)| lost_s(b, a));
                (mean(lost), resource, it)
            })
        });
        let (_, resource, line) = lines.max_by(|a, b| a.0.total_cmp(&b.0))?;
        let is_proven = line.verdict == Verdict::Harmed;
        Some(Cause { resource, owner: Some(line.name.clone()), is_proven })
    }
}

/// An owner that is clearly worse off, by a limit strict enough to be asked after each pair.
pub fn clearly_harmed(pairs: &[Pair]) -> Option<String> {
    let of_owner = |name| [DISK, FSYNC].map(|of| latency(pairs, name, of, &statistics::T_99_9));
    let is_harmed =
        |it: &Comparison| it.pairs >= statistics::LEAST_PAIRS && it.verdict == Verdict::Harmed;
    let on_disk = || names(pairs).flat_map(of_owner).flatten().find(is_harmed).map(|it| it.name);
    statistics::clearly_harmed(pairs).or_else(on_disk)
}

fn names(pairs: &[Pair]) -> impl Iterator<Item = &str> {
    let names = pairs.iter().flat_map(|pair| pair.alone.activity.keys());
    names.map(String::as_str).collect::<BTreeSet<_>>().into_iter()
}

/// What an owner did beside lent tasks and alone, in each pair.
fn activities<'a>(
    pairs: &'a [Pair],
    name: &'a str,
) -> impl Iterator<Item = (&'a Activity, &'a Activity)> {
    pairs.iter().filter_map(move |pair| {
        pair.beside_lent.activity.get(name).zip(pair.alone.activity.get(name))
    })
}

/// The most bytes a second that lent tasks moved. Their rates lag behind the windows.
fn lent_peak(pairs: &[Pair], resource: Resource) -> f64 {
    let windows = pairs.iter().flat_map(|pair| [&pair.beside_lent, &pair.alone]);
    let rates = windows.map(|window| match resource {
        Resource::Network => window.lent_network_bytes_per_s,
        _ => window.lent_disk_bytes_per_s,
    });
    rates.fold(0.0, f64::max)
}

/// The seconds by which the waits beside lent tasks took longer than as many would have alone.
fn slower_s((count, wait_s): (f64, f64), (count_alone, alone_s): (f64, f64)) -> Option<f64> {
    (count_alone > 0.0).then(|| wait_s - count * alone_s / count_alone)
}

/// The seconds spent on requests that were not needed alone.
fn further_requests_s((count, wait_s): (f64, f64), (count_alone, _): (f64, f64)) -> Option<f64> {
    (count > 0.0).then(|| (count - count_alone) * wait_s / count)
}

/// Latencies differ by orders of magnitude between windows, so their ratios are compared.
fn latency(pairs: &[Pair], name: &str, of: Waits, t: &[f64; 30]) -> Option<Comparison> {
    let (mut latencies_ms, mut busy_ms) = (Vec::new(), Vec::new());
    for (beside, alone) in activities(pairs, name) {
        let Some(((count, wait_s), (count_alone, alone_s))) = of(beside).zip(of(alone)) else {
            continue;
        };
        if count.max(count_alone) >= LEAST_WAITS
            && count.min(count_alone).min(wait_s).min(alone_s) > 0.0
        {
            latencies_ms.push((1e3 * wait_s / count, 1e3 * alone_s / count_alone));
            let busy_s = alone.cpu_s + alone.wait_s.unwrap_or_default() + alone_s;
            busy_ms.push(1e3 * busy_s / count_alone);
        }
    }
    let alone_ms = mean(latencies_ms.iter().map(|(_, alone)| *alone));
    let matters = (MATTERS * mean(busy_ms.into_iter())).max(MATTERS_TO_LATENCY * alone_ms);
    (!latencies_ms.is_empty()).then(|| statistics::compare_ratios(name, &latencies_ms, matters, t))
}

/// A count of an owner for each second, in each pair.
fn rates(
    pairs: &[Pair],
    name: &str,
    window_s: f64,
    of: fn(&Activity) -> Option<f64>,
) -> Vec<(f64, f64)> {
    let rates = |(beside, alone)| Some((of(beside)? / window_s, of(alone)? / window_s));
    activities(pairs, name).filter_map(rates).collect()
}

fn refaults(pairs: &[Pair], name: &str, window_s: f64) -> Option<Comparison> {
    let rates = rates(pairs, name, window_s, |it| it.refaults);
    let has_some = rates.iter().any(|(beside, alone)| beside.max(*alone) >= 1.0);
    has_some.then(|| statistics::compare(name, &rates, MATTERS_REFAULTS_PER_S))
}

/// Here less is worse.
fn throughput(pairs: &[Pair], name: &str, window_s: f64) -> Option<Comparison> {
    let rates = rates(pairs, name, window_s, |it| it.network_bytes);
    let alone = mean(rates.iter().map(|(_, alone)| *alone));
    let swapped: Vec<_> = rates.iter().map(|(beside, alone)| (*alone, *beside)).collect();
    let loss = statistics::compare(name, &swapped, MATTERS_TO_THROUGHPUT * alone);
    (alone >= LEAST_OWNER_BYTES_PER_S).then(|| Comparison {
        beside_lent: loss.alone,
        alone: loss.beside_lent,
        difference: loss.difference.map(|[low, high]| [-high, -low]),
        ..loss
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::window::Window;

    /// A database in a window of 5 s.
    const QUIET: Activity = Activity {
        cpu_s: 0.5,
        wait_s: Some(0.005),
        disk_wait_s: Some(0.3),
        disk_requests: Some(1_000.0),
        fsync_wait_s: Some(0.5),
        fsyncs: Some(500.0),
        refaults: Some(0.0),
        network_bytes: Some(5e6),
    };

    fn window(activity: Activity) -> Window {
        let wait_s = activity.wait_s.unwrap_or_default();
        Window {
            waited: BTreeMap::from([("db".to_owned(), wait_s / (wait_s + activity.cpu_s))]),
            activity: BTreeMap::from([("db".to_owned(), activity)]),
            ..Window::default()
        }
    }

    /// `beside` gets a factor that differs between the pairs.
    fn pairs(beside: impl Fn(f64) -> Activity) -> Vec<Pair> {
        let pair = |noise| Pair { beside_lent: window(beside(noise)), alone: window(QUIET) };
        [1.0, 0.8, 1.3, 0.9, 1.1, 1.2].map(pair).to_vec()
    }

    fn cause(pairs: &[Pair], is_probe_harmed: bool) -> Option<(Resource, bool)> {
        let cause = Resources::of(pairs, 5.0).cause(pairs, is_probe_harmed)?;
        Some((cause.resource, cause.is_proven))
    }

    #[test]
    fn the_resource_that_costs_most_time_is_named() {
        assert_eq!(cause(&pairs(|_| QUIET), false), None);
        let cpu = pairs(|noise| Activity { wait_s: Some(0.3 * noise), ..QUIET });
        assert_eq!(cause(&cpu, false), Some((Resource::Cpu, true)));

        let slow = |noise: f64| Activity {
            cpu_s: 0.05,
            wait_s: Some(0.03 * noise),
            fsync_wait_s: Some(4.5),
            fsyncs: Some(40.0 * noise),
            ..QUIET
        };
        assert_eq!(
            cause(&pairs(slow), false),
            Some((Resource::Disk, true)),
            "though it waits for CPUs"
        );
        let only_disk = pairs(|noise| Activity { wait_s: Some(0.0), ..slow(noise) });
        assert_eq!(clearly_harmed(&only_disk).as_deref(), Some("db"));

        let evicted = pairs(|noise| Activity {
            refaults: Some(20_000.0 * noise),
            disk_requests: Some(9_000.0),
            disk_wait_s: Some(3.5),
            ..QUIET
        });
        assert_eq!(cause(&evicted, false), Some((Resource::PageCache, true)));
    }

    #[test]
    fn the_network_is_suspected_only_if_lent_tasks_use_it() {
        let mut slowed = pairs(|noise| Activity { network_bytes: Some(2e6 * noise), ..QUIET });
        assert_eq!(cause(&slowed, false), None);
        assert_eq!(cause(&slowed, true), Some((Resource::Cpu, false)));
        slowed[0].beside_lent.lent_network_bytes_per_s = 5e7;
        assert_eq!(cause(&slowed, false), Some((Resource::Network, false)));
    }
}
