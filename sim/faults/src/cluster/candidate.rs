//! An allocator's part in the election and at the registry. The product's rules run here
//! (`headroom-zookeeper`); the simulation passes their requests on.

use super::planted::Planted;
use crate::cluster::ensemble_line::{Line, Request, Wire};
use headroom_allocator_core::{
    access::Closing,
    epoch::Epoch,
    record::{FORMAT, Record},
};
use headroom_zookeeper::{
    Failure, election,
    lease::{Lease, Moment},
    registry::{Demand, Registry, StoreError},
};
use std::{
    pin::Pin,
    task::{Context, Poll, Waker},
};

type Work<T> = Pin<Box<dyn Future<Output = T> + Send>>;
/// Key and value of a record; none: it is removed.
type Entry = (String, Option<Vec<u8>>);
type Trouble = StoreError<crate::cluster::ensemble_line::Trouble>;

/// A session, from its beginning until the allocator gives it up.
pub(crate) struct Candidate {
    pub(crate) wire: Wire,
    node: Option<String>,
    /// Held from the election on.
    lease: Option<(Lease, Work<()>)>,
    work: Work<Result<Done, Trouble>>,
    /// Between two writes.
    registry: Option<Registry<Line>>,
    /// The allocator has given it up.
    pub(crate) is_over: bool,
}

enum Done {
    Elected(Line),
    Begun(Registry<Line>, Epoch, Vec<Record>),
    Committed(Registry<Line>),
}

/// What the allocator has to know.
pub(crate) enum News {
    /// It leads, in this epoch and with these records.
    Leads(Epoch, Vec<Record>),
    /// The last commit is durable.
    Committed,
    /// Another allocator may lead.
    Deposed,
}

async fn campaign(wire: Wire) -> Result<Done, Trouble> {
    let line = wire.enter().await?;
    election::win(&line, |_| {}).await?;
    Ok(Done::Elected(line))
}

async fn take_over(line: Line, part_bytes: usize) -> Result<Done, Trouble> {
    let planted = line.wire.planted;
    let mut registry = Registry::new(line, FORMAT, part_bytes);
    registry.open().await?;
    let content = registry.load().await?;
    let records = content.records.iter().map(|(key, value)| Record::read(key, value));
    let records: Vec<_> =
        records.collect::<Result<_, _>>().expect("the registry has only what the core wrote");
    let last = content.epoch.map(|(number, complete_since)| Epoch { number, complete_since });
    let epoch = match (last, planted) {
        (Some(last), Some(Planted::EpochNotRaised)) => last,
        _ => Epoch::after(last, &records, 0, true).expect("a simulation has fewer epochs"),
    };
    registry.begin_epoch("cluster".to_owned(), (epoch.number, epoch.complete_since)).await?;
    Ok(Done::Begun(registry, epoch, records))
}

async fn commit(
    mut registry: Registry<Line>,
    records: Vec<Entry>,
    demand: Option<Demand>,
) -> Result<Done, Trouble> {
    registry.commit(records, demand).await?;
    Ok(Done::Committed(registry))
}

/// What a record demands of the next leader, if it is about that.
fn demand(record: &Record) -> Option<Demand> {
    let Record::Closing(closing, cluster) = record else { return None };
    let key = (*closing == Closing::Closed).then(|| cluster.clone());
    Some(Demand { key })
}

fn poll<T>(work: &mut Work<T>) -> Poll<T> {
    work.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

impl Candidate {
    /// Enters the election with a new session.
    pub(crate) fn enter(wire: Wire) -> Self {
        let work = Box::pin(campaign(wire.clone()));
        Self { wire, node: None, lease: None, work, registry: None, is_over: false }
    }

    /// Goes on as far as the answers allow.
    pub(crate) fn go_on(&mut self, now: Moment, part_bytes: usize) -> Option<News> {
        if self.is_over {
            return None;
        }
        self.wire.set_now(now);
        let renewal = self.lease.as_mut().map(|(_, renewal)| poll(renewal));
        if renewal.is_some_and(|renewal| renewal.is_ready()) || !self.holds(now) {
            return Some(News::Deposed);
        }
        if self.registry.is_some() {
            return None;
        }
        let Poll::Ready(done) = poll(&mut self.work) else { return None };
        match done {
            Ok(Done::Elected(line)) => {
                self.node = Some(line.node.clone());
                let lease = Lease::begin(&line);
                let (renewed, session) = (lease.clone(), line.clone());
                let renewal = Box::pin(async move { renewed.keep(&session).await });
                self.lease = Some((lease, renewal));
                self.work = Box::pin(take_over(line, part_bytes));
                self.go_on(now, part_bytes)
            }
            Ok(Done::Begun(registry, epoch, records)) => {
                self.registry = Some(registry);
                Some(News::Leads(epoch, records))
            }
            Ok(Done::Committed(registry)) => {
                self.registry = Some(registry);
                Some(News::Committed)
            }
            Err(StoreError::Request(
                Failure::Deposed | Failure::Missing | Failure::Unanswered(_),
            )) => Some(News::Deposed),
            // A planted fault may spoil the registry; other checks find that.
            Err(_) if self.wire.planted.is_some() => Some(News::Deposed),
            Err(fault) => panic!("the registry is refused: {fault}"),
        }
    }

    /// Whether its lease has not ended, by its own clock.
    pub(crate) fn holds(&self, now: Moment) -> bool {
        let is_ignored = self.wire.planted == Some(Planted::LeaseIgnored);
        self.lease.as_ref().is_none_or(|(lease, _)| is_ignored || lease.holds(now))
    }

    /// Starts a commit. The last one must be done.
    pub(crate) fn commit(&mut self, records: &[Record]) {
        let demand = records.iter().rev().find_map(demand);
        let records = records.iter().map(|record| (record.key(), record.value())).collect();
        if let Some(registry) = self.registry.take() {
            self.work = Box::pin(commit(registry, records, demand));
        }
    }

    /// Gives the session up. Without the node, the next allocator leads at once.
    pub(crate) fn leave(&mut self) {
        self.is_over = true;
        if let Some(node) = &self.node {
            drop(self.wire.ask(Request::Leave(node.clone())));
        }
    }
}
