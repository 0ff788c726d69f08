//! Finds places for all tasks of a gang, and launches them there.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use headroom_client::layout::{self, Layout};
use headroom_proto::v1::{Gang, Offer, TaskInfo, Uri, Wanted};
use serde_json::json;

use super::gang_run::{GangRun, Phase};
use super::pmi::PmiServer;
use super::progress::Progress;
use crate::failure::Failure;
use crate::run::upload::{Upload, own_ip, server::Uploads};

/// A gang that may be smaller starts when no further offer has come for this long. The allocator
/// sends all its offers at once.
const OFFERS_COMPLETE: Duration = Duration::from_millis(300);

impl GangRun<'_> {
    /// Requests places for all tasks in one decision.
    pub(super) async fn request(&mut self) -> Result<(), Failure> {
        self.phase = Phase::Placing { offers: Vec::new(), start_at: None };
        let wanted = self.task_ids().map(|name| {
            let resources = Some(self.plan.wanted.clone());
            Wanted { name, resources, ..Wanted::default() }
        });
        let gang = Gang { ports: self.plan.ports, ..self.args.terms() };
        Ok(self.framework.request(wanted.collect(), Some(gang)).await?)
    }

    /// The task ids by rank. A task of a later start has another id, so that it has other logs.
    fn task_ids(&self) -> impl Iterator<Item = String> + use<> {
        let (name, size, start) = (self.plan.task_id.clone(), self.args.size, self.placements);
        (0..size).map(move |rank| match start {
            0 => format!("{name}-{rank}"),
            start => format!("{name}-{rank}.{start}"),
        })
    }

    pub(super) async fn collect(&mut self, new: Vec<Offer>) -> Result<(), Failure> {
        let Phase::Placing { offers, start_at } = &mut self.phase else {
            let ids = new.into_iter().map(|offer| offer.offer_id);
            return Ok(self.framework.decline(ids.collect()).await?);
        };
        offers.extend(new);
        let places = |offer| layout::places(offer, &self.plan.wanted, self.plan.ports);
        let places: usize = offers.iter().map(places).sum();
        if places >= self.args.size as usize {
            return self.launch().await;
        }
        *start_at = (places >= self.args.least()).then(|| Instant::now() + OFFERS_COMPLETE);
        Ok(())
    }

    /// An offer is gone: the gang gives back the others and requests all places again.
    pub(super) async fn rescinded(&mut self, offer_id: &str) -> Result<(), Failure> {
        let Phase::Placing { offers, .. } = &mut self.phase else { return Ok(()) };
        if !offers.iter().any(|offer| offer.offer_id == offer_id) {
            return Ok(());
        }
        let rest = offers.iter().map(|offer| offer.offer_id.clone()).filter(|id| id != offer_id);
        self.framework.decline(rest.collect()).await?;
        // The same places will do next time.
        self.framework.revive().await?;
        self.request().await
    }

    pub(super) async fn launch(&mut self) -> Result<(), Failure> {
        let Phase::Placing { offers, .. } = &mut self.phase else { return Ok(()) };
        let offers = std::mem::take(offers);
        let (name, size) = (&self.plan.task_id, self.args.size as usize);
        let layout = Layout::of(name, &offers, &self.plan.wanted, self.plan.ports, size);
        let action = "cannot serve the tasks' files";
        let files = self.serve(&layout).await.map_err(|source| Failure::Io { action, source })?;
        let ids: Vec<_> = self.task_ids().take(layout.members.len()).collect();
        let mut tasks = BTreeMap::<String, Vec<TaskInfo>>::new();
        for (rank, member) in layout.members.iter().enumerate() {
            let mut task = self.plan.task_with(member.resources.clone(), &files);
            task.task_id.clone_from(&ids[rank]);
            if let Some(command) = &mut task.command {
                command.environment.extend(layout.environment(name, rank));
                let pmi = self.pmi.as_ref().map(|pmi| pmi.environment(rank));
                command.environment.extend(pmi.into_iter().flatten());
            }
            tasks.entry(member.offer_id.clone()).or_default().push(task);
        }
        let mut nodes: Vec<_> = layout.members.iter().map(|member| &*member.hostname).collect();
        nodes.dedup();
        let text = format!("launching {} tasks on {}", ids.len(), nodes.join(", "));
        self.events.detail("launching", &text, json!({ "tasks": ids, "nodes": nodes }));
        self.phase = Phase::Running(Progress::new(ids));
        self.placements += 1;
        for offer in offers {
            match tasks.remove(&offer.offer_id) {
                Some(tasks) => self.framework.accept(offer.offer_id, tasks).await?,
                None => self.framework.decline(vec![offer.offer_id]).await?,
            }
        }
        Ok(())
    }

    /// Serves the uploaded files, the hostfile and what MPI programs ask for, until this command
    /// ends or the gang starts again. Returns the address of the files.
    async fn serve(&mut self, layout: &Layout) -> io::Result<Vec<Uri>> {
        let mut files = self.plan.uploads.clone();
        if self.args.hostfile {
            files.push(Upload::of_text("hostfile", layout.hostfile()));
        }
        let allocator = self.framework.client().address().place();
        let node = layout.farthest();
        let pmi = PmiServer::serve(own_ip(node, &allocator).await?, layout.members.len()).await?;
        self.pmi = Some(pmi);
        if files.is_empty() {
            return Ok(Vec::new());
        }
        let uploads = Uploads::serve(&files, node, &allocator).await?;
        Ok(self.uploads.insert(uploads).uris().to_vec())
    }
}
