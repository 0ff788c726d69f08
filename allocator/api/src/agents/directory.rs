//! Details of connected agents that the core does not need, and requests for their files.

use super::{
    exec_sessions::ExecSessions,
    files::{FileError, READ_TIMEOUT, Reads},
};
use headroom_allocator_service::{convert::agent::Introduction, driver::AgentLink};
use headroom_proto::v1::{self, allocator_message::Message as Out};
use headroom_types::ids::AgentId;
use prost::Message as _;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::sync::mpsc;

/// The agent gives up on its registry a little earlier.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(22);

/// A connected agent.
#[derive(Clone, Debug)]
struct Known {
    number: u64,
    introduction: Introduction,
    /// Messages that are no orders of the core. They are boxed, because an empty channel has space for 32.
    way: mpsc::Sender<Box<Out>>,
}

/// All connected agents, one entry per stream.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    agents: Arc<Mutex<BTreeMap<AgentId, Known>>>,
    reads: Reads,
    pub(crate) exec_sessions: ExecSessions,
}

impl Directory {
    pub(super) fn enter(
        &self,
        link: AgentLink,
        introduction: Introduction,
        way: mpsc::Sender<Box<Out>>,
    ) {
        let mut agents = self.lock();
        // Two streams of one agent can register in either order. The newer one stays.
        if agents.get(&link.agent).is_none_or(|known| known.number < link.number) {
            agents.insert(link.agent, Known { number: link.number, introduction, way });
        }
    }

    pub(super) fn leave(&self, link: AgentLink) {
        let mut agents = self.lock();
        if agents.get(&link.agent).is_some_and(|known| known.number == link.number) {
            agents.remove(&link.agent);
        }
    }

    pub(super) fn answer(&self, agent: AgentId, chunk: v1::FileChunk) {
        self.reads.answer(agent, chunk);
    }

    /// Tells agents whose members they are.
    pub fn tell_membership(&self, agents: &[AgentId], told: &v1::Membership) {
        let known = self.lock();
        for agent in agents.iter().filter_map(|agent| known.get(agent)) {
            // A full queue ends with the stream, and the agent hears it when it is asked again.
            let _ = agent.way.try_send(Box::new(Out::Membership(told.clone())));
        }
    }

    /// All agents that are connected now.
    pub fn snapshot(&self) -> BTreeMap<AgentId, Introduction> {
        self.lock().iter().map(|(id, known)| (*id, known.introduction.clone())).collect()
    }

    /// The same, each with the number of its stream.
    pub(crate) fn streams(&self) -> Vec<(AgentId, u64)> {
        self.lock().iter().map(|(id, known)| (*id, known.number)).collect()
    }

    /// The address of the agent's HTTP server, as the agent reported it.
    pub fn address(&self, agent: AgentId) -> Option<String> {
        let agents = self.lock();
        let address = agents.get(&agent).map(|known| known.introduction.address.clone());
        address.filter(|address| !address.is_empty())
    }

    /// Tells an agent something that needs no answer.
    ///
    /// # Errors
    /// The agent is not connected, or reads too slowly.
    pub(crate) fn tell(&self, agent: AgentId, what: Out) -> Result<(), FileError> {
        let agents = self.lock();
        let known = agents.get(&agent).ok_or(FileError::NotConnected(agent))?;
        known.way.try_send(Box::new(what)).map_err(|_| FileError::Busy)
    }

    /// Requests a part of a file from an agent. Sets `wanted.request_id`.
    ///
    /// # Errors
    /// The agent is not connected, is busy, or cannot read the file.
    pub async fn read(
        &self,
        agent: AgentId,
        wanted: v1::ReadFile,
    ) -> Result<v1::FileChunk, FileError> {
        self.ask(agent, |request_id| Out::ReadFile(v1::ReadFile { request_id, ..wanted })).await
    }

    /// Sends the request that is made of a new ID, and waits for the answer.
    pub(super) async fn ask(
        &self,
        agent: AgentId,
        request: impl FnOnce(u64) -> Out,
    ) -> Result<v1::FileChunk, FileError> {
        self.reads.ask(agent, &self.way_to(agent)?, request, READ_TIMEOUT).await
    }

    fn way_to(&self, agent: AgentId) -> Result<mpsc::Sender<Box<Out>>, FileError> {
        self.lock().get(&agent).map(|known| known.way.clone()).ok_or(FileError::NotConnected(agent))
    }

    pub(crate) fn is_connected(&self, agent: AgentId) -> bool {
        self.lock().contains_key(&agent)
    }

    /// Has an agent upload files, and waits for that while its stream stands.
    pub(crate) async fn upload(
        &self,
        agent: AgentId,
        order: v1::UploadFiles,
    ) -> Result<v1::UploadReport, FileError> {
        let unreadable = |problem: String| FileError::Unreadable { agent, problem };
        let way = self.way_to(agent)?;
        let request = |request_id| Out::UploadFiles(v1::UploadFiles { request_id, ..order });
        let answer =
            self.reads.ask(agent, &way, request, headroom_server::s3::URL_LIFETIME).await?;
        v1::UploadReport::decode(&*answer.data).map_err(|error| unreadable(error.to_string()))
    }

    /// The agents that run images, each with its architecture.
    pub(crate) fn image_nodes(&self) -> BTreeMap<AgentId, String> {
        let agents = self.lock();
        let able = agents.iter().filter(|(_, known)| known.introduction.runs_images);
        able.map(|(id, known)| (*id, known.introduction.image_architecture.clone())).collect()
    }

    pub(crate) async fn resolve_image(
        &self,
        agent: AgentId,
        image: v1::SandboxImage,
    ) -> Result<v1::ResolvedImage, FileError> {
        let request =
            |request_id| Out::ResolveImage(v1::ResolveImage { request_id, image: Some(image) });
        self.ask_for_image(agent, request, RESOLVE_TIMEOUT).await
    }

    /// Waits for the copy while the agent's stream stands.
    pub(crate) async fn copy_image(
        &self,
        agent: AgentId,
        order: v1::CopyImage,
    ) -> Result<v1::ResolvedImage, FileError> {
        let request = |request_id| Out::CopyImage(v1::CopyImage { request_id, ..order });
        self.ask_for_image(agent, request, headroom_server::s3::URL_LIFETIME).await
    }

    async fn ask_for_image(
        &self,
        agent: AgentId,
        request: impl FnOnce(u64) -> Out,
        timeout: Duration,
    ) -> Result<v1::ResolvedImage, FileError> {
        let answer = self.reads.ask(agent, &self.way_to(agent)?, request, timeout).await?;
        v1::ResolvedImage::decode(&*answer.data)
            .map_err(|error| FileError::Unreadable { agent, problem: error.to_string() })
    }

    /// Asks an agent whether its tasks can work in a directory. `None`: it does not answer now.
    pub(crate) async fn probe(
        &self,
        agent: AgentId,
        probe: v1::ProbeDirectory,
    ) -> Option<v1::DirectoryAccess> {
        let request = |request_id| Out::ProbeDirectory(v1::ProbeDirectory { request_id, ..probe });
        v1::DirectoryAccess::decode(&*self.ask(agent, request).await.ok()?.data).ok()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<AgentId, Known>> {
        // The map is consistent even after a panic, because each change is a single call.
        self.agents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
