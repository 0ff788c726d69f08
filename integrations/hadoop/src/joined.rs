//! Lent NodeManagers on many nodes, which join a team's own ResourceManager. Only they are ever resized or signed off.

mod failures;
mod label;
mod node_configuration;
mod scaling;
mod task;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use headroom_client::Client;
use headroom_proto::v1::{AgentState, Offer, ReadLogRequest, TaskStatus};

use self::failures::{Failures, MAX_FAILED_STARTS};
use crate::capacity::OVERHEAD_MIB;
use crate::daemon::{Daemon, NodePorts};
use crate::error::YarnError;
use crate::form::{Form, Launch};
use crate::label_step::LABEL;
use crate::manager::Manager;
use crate::notice::Notice;
use crate::running::{JoinedTeam, Running};
use crate::scaling::{Demand, LONG_IDLE, smallest_node};
use crate::settings::{Join, NodeFiles, Settings, Store};
use crate::shortage;
use crate::size::Size;
use crate::spell::Spell;
use crate::view::{self, Node, View};

/// A NodeManager that runs for so long without being known to the ResourceManager is killed.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(180);
/// The ResourceManager may list a NodeManager for a moment before its label.
const LABEL_TIMEOUT: Duration = Duration::from_secs(1);
/// The store keeps files that no job names for an hour. After this time they are stored again before a launch.
const STORED_FOR: Duration = Duration::from_secs(600);
/// The ResourceManager may list a NodeManager only after its death, so it is asked for this long.
const SIGN_OFF_FOR: Duration = Duration::from_secs(10);
/// Dead NodeManagers that wait to be signed off. The ResourceManager finds further ones by their missing heartbeats.
const MAX_DEAD: usize = 1_000;
/// So much of the log of a failed start is searched for its cause.
const MAX_LOG_BYTES: u32 = 256 << 10;

/// What is known of a live NodeManager from earlier polls.
#[derive(Debug, Default)]
struct History {
    hostname: String,
    has_registered: bool,
    has_timed_out: bool,
    unregistered: Spell,
    unlabelled: Spell,
    empty: Spell,
}

pub(crate) struct Joined<'a, S> {
    client: &'a Client,
    settings: &'a Settings,
    join: &'a Join<S>,
    say: &'a dyn Fn(Notice),
    manager: Manager,
    files: NodeFiles,
    stored_at: Instant,
    /// By task.
    histories: BTreeMap<String, History>,
    failures: Failures,
    /// Each with the time for which the ResourceManager has not listed it.
    dead: Vec<(Daemon, Spell)>,
    away: Spell,
    has_joined: bool,
}

impl<'a, S: Store> Joined<'a, S> {
    /// Checks that the ResourceManager would keep masters off the NodeManagers, and stores their files.
    pub(crate) async fn new(
        client: &'a Client,
        settings: &'a Settings,
        join: &'a Join<S>,
        say: &'a dyn Fn(Notice),
    ) -> Result<Self, YarnError> {
        let manager = Manager::of_team(join.team.managers.clone(), &settings.user);
        manager.metrics().await?;
        label::check(&manager).await?;
        (say)(Notice::Unauthenticated { url: manager.url(), user: settings.user.clone() });
        let folder = settings.directory.node_configuration();
        node_configuration::write(&join.team, &folder)?;
        let files = join.store.put(&folder).await.map_err(YarnError::Store)?;
        Ok(Joined {
            client,
            settings,
            join,
            say,
            manager,
            files,
            stored_at: Instant::now(),
            histories: BTreeMap::new(),
            failures: Failures::default(),
            dead: Vec::new(),
            away: Spell::default(),
            has_joined: false,
        })
    }

    pub(crate) fn manager(&self) -> Manager {
        self.manager.clone()
    }

    /// What other commands need to know.
    pub(crate) fn running(&self) -> Running {
        let managers = self.join.team.managers.clone();
        let url = managers.first().map(|it| format!("http://{}", it.web)).unwrap_or_default();
        let team = JoinedTeam {
            configuration: self.join.team.folder.clone(),
            managers,
            user: self.settings.user.clone(),
            software: self.files.software.clone(),
        };
        Running { url, team: Some(team), ..Running::default() }
    }

    /// A ResourceManager may have other settings after a restart, and then takes NodeManagers without their label.
    async fn check_label(&mut self, node: &Node) -> Result<(), YarnError> {
        let history = self.histories.entry(node.task_id.clone()).or_default();
        let unlabelled = node
            .yarn
            .as_ref()
            .filter(|yarn| yarn.is_running() && !yarn.node_labels.iter().any(|it| it == LABEL));
        let unlabelled_for = history.unlabelled.last(unlabelled.is_some());
        if let Some(yarn) = unlabelled
            && unlabelled_for > LABEL_TIMEOUT
        {
            label::check(&self.manager).await?;
            return Err(YarnError::Unlabelled { node_id: yarn.id.clone() });
        }
        Ok(())
    }

    /// After a failed start it tries another port, because somebody else may have the usual one.
    fn ports_on(&self, agent_id: &str, view: &View) -> NodePorts {
        let taken: Vec<_> = view.nodes.iter().filter_map(|it| Daemon::of(&it.task_id)).collect();
        let seed = (&self.settings.user, self.settings.directory.root(), agent_id);
        NodePorts::choose(&seed, &taken, self.failures.count(agent_id) as usize)
    }

    /// Containers go on while the ResourceManager restarts, so NodeManagers stay for as long as the team's own do.
    fn watch_manager(&mut self, problem: Option<&str>) -> Result<(), YarnError> {
        let was_away = self.away.holds();
        let away_for = self.away.last(problem.is_some());
        let max_wait = self.join.team.max_wait();
        match problem {
            Some(why) if away_for > max_wait => {
                return Err(YarnError::ManagerStaysAway {
                    seconds: max_wait.as_secs(),
                    why: why.into(),
                });
            }
            Some(why) if !was_away => (self.say)(Notice::ManagerAway { why: why.into() }),
            None if was_away => (self.say)(Notice::ManagerBack { url: self.manager.url() }),
            _ => {}
        }
        Ok(())
    }

    /// The next poll tries again what fails.
    async fn sign_off_dead(&mut self) {
        if self.dead.is_empty() {
            return;
        }
        let Ok(listed) = self.manager.nodes().await else { return };
        for (daemon, mut spell) in std::mem::take(&mut self.dead) {
            let result = match listed.iter().find(|node| daemon.is(node)) {
                Some(node) => self.manager.sign_off(node).await,
                None if spell.last(true) < SIGN_OFF_FOR => {
                    self.dead.push((daemon, spell));
                    continue;
                }
                None => continue,
            };
            match result {
                Ok(node_id) => (self.say)(Notice::SignedOff { node_id }),
                Err(_) if spell.last(true) < SIGN_OFF_FOR => self.dead.push((daemon, spell)),
                Err(error) => (self.say)(Notice::Warning { message: error.to_string() }),
            }
        }
    }

    /// Whether to kill it, because it does not register or nobody needs it.
    async fn is_useless(&mut self, node: &Node, view: &View) -> bool {
        let history = self.histories.entry(node.task_id.clone()).or_default();
        history.hostname.clone_from(&node.hostname);
        let unregistered_for = history.unregistered.last(node.is_running && node.yarn.is_none());
        let empty_for =
            history.empty.last(node.yarn.as_ref().is_some_and(|yarn| yarn.num_containers == 0));
        let Some(yarn) = &node.yarn else {
            history.has_timed_out |= unregistered_for > REGISTRATION_TIMEOUT;
            return history.has_timed_out;
        };
        if !history.has_registered {
            history.has_registered = true;
            self.failures.reset(&node.agent_id);
            self.has_joined = true;
            (self.say)(Notice::Joined { task_id: node.task_id.clone(), node_id: yarn.id.clone() });
        }
        let is_oldest = view.nodes.first() == Some(node);
        if is_oldest || empty_for < LONG_IDLE {
            return false;
        }
        // An application may still read what its containers have written there. A team's YARN is seldom without any.
        let is_idle =
            view.idle_for >= LONG_IDLE || self.manager.has_applications(yarn).await == Some(false);
        if is_idle {
            (self.say)(Notice::Ending { task_id: node.task_id.clone() });
        }
        is_idle
    }

    /// Why a node gets no NodeManager now, whatever it offers.
    fn obstacle(&self, agent_id: &str, view: &View) -> Option<&'static str> {
        if self.failures.avoids(agent_id, Instant::now()) {
            return Some("is avoided after a failed start");
        }
        let has_one = view.nodes.iter().any(|node| node.agent_id == agent_id);
        (has_one && self.join.team.has_fixed_port()).then_some("has a NodeManager with fixed ports")
    }

    async fn logged_cause(&self, task_id: &str) -> Option<String> {
        let request = ReadLogRequest {
            task_id: task_id.into(),
            file: "stderr".into(),
            max_bytes: MAX_LOG_BYTES,
            no_wait: true,
            ..ReadLogRequest::default()
        };
        let log = self.client.operator().read_log(request).await.ok()?.into_inner().data;
        failures::cause(&String::from_utf8_lossy(&log))
    }

    async fn failed_start(
        &mut self,
        status: &TaskStatus,
        history: History,
    ) -> Result<(), YarnError> {
        let mut why = view::why(status);
        if history.has_timed_out {
            why = format!("it has not registered within {} s", REGISTRATION_TIMEOUT.as_secs());
        }
        // The agent's own message says why a task did not start at all.
        if (history.has_timed_out || status.exit_code.is_some())
            && let Some(cause) = self.logged_cause(&status.task_id).await
        {
            why = if history.has_timed_out { format!("{why}: {cause}") } else { cause };
        }
        let task = status.task_id.clone();
        (self.say)(Notice::TaskEnded { task_id: task.clone(), why: why.clone() });
        let times = self.failures.add(&status.agent_id, Instant::now());
        if times >= MAX_FAILED_STARTS && !self.histories.values().any(|it| it.has_registered) {
            return Err(YarnError::NodeManagerFails {
                times,
                task,
                hostname: history.hostname,
                why,
            });
        }
        Ok(())
    }
}

impl<S: Store> Form for Joined<'_, S> {
    async fn observe(&mut self, view: &View) -> Result<Vec<String>, YarnError> {
        self.watch_manager(view.problem.as_deref())?;
        if view.problem.is_some() {
            // A ResourceManager that returns needs some time to hear from all NodeManagers again.
            for history in self.histories.values_mut() {
                history.unregistered = Spell::default();
                history.unlabelled = Spell::default();
            }
            return Ok(Vec::new());
        }
        self.sign_off_dead().await;
        let mut useless = Vec::new();
        for node in view.nodes.iter().filter(|node| !node.is_ending) {
            self.check_label(node).await?;
            if self.is_useless(node, view).await {
                useless.push(node.task_id.clone());
            }
        }
        Ok(useless)
    }

    fn smallest_node(&self) -> Size {
        let least_mib = self.join.team.min_container_mib() + OVERHEAD_MIB;
        smallest_node(self.settings.node_memory_mib.max(least_mib))
    }

    fn demand(&self, view: &View, _: &[AgentState]) -> Option<Demand> {
        scaling::demand(view, self.smallest_node().memory_mib, self.join.max_node_managers)
    }

    async fn launch(&mut self, demand: Demand, view: &View, offers: &[Offer]) -> Option<Launch> {
        let usable = offers.iter().filter(|offer| self.obstacle(&offer.agent_id, view).is_none());
        let (offer, size) =
            scaling::choose(demand, usable, &view.nodes, |it| self.failures.count(it))?;
        if self.stored_at.elapsed() > STORED_FOR {
            // After an error the store may still have them. Otherwise the start fails, and says so.
            match self.join.store.put(&self.settings.directory.node_configuration()).await {
                Ok(files) => {
                    self.files = files;
                    self.stored_at = Instant::now();
                }
                Err(error) => (self.say)(Notice::Warning { message: error.to_string() }),
            }
        }
        let ports = self.ports_on(&offer.agent_id, view);
        let user = &self.settings.user;
        let task = task::node_manager(&self.join.team, &self.files, user, offer, ports, size);
        let history = History { hostname: offer.hostname.clone(), ..History::default() };
        self.histories.insert(task.task_id.clone(), history);
        Some(Launch { offer: offer.clone(), size, task })
    }

    fn shortage(
        &self,
        demand: Demand,
        view: &View,
        agents: &[AgentState],
    ) -> Result<String, YarnError> {
        let obstacle = |agent: &AgentState| self.obstacle(&agent.agent_id, view);
        let usable: Vec<_> =
            agents.iter().filter(|agent| obstacle(agent).is_none()).cloned().collect();
        let excluded = agents.iter().find_map(|agent| Some((&agent.hostname, obstacle(agent)?)));
        let explained = shortage::explain_all(demand, &usable);
        if let Some((hostname, obstacle)) = excluded
            && (usable.is_empty() || explained.is_err())
        {
            return Ok(format!("{hostname} {obstacle}, and no other node can take a NodeManager"));
        }
        match explained {
            // Those that run are still of use, and larger nodes may return.
            Err(error) if self.has_joined => Ok(error.to_string()),
            explained => explained,
        }
    }

    async fn exited(&mut self, status: &TaskStatus) -> Result<(), YarnError> {
        if let Some(daemon) = Daemon::of(&status.task_id)
            && self.dead.len() < MAX_DEAD
        {
            self.dead.push((daemon, Spell::default()));
            self.sign_off_dead().await;
        }
        if let Some(history) = self.histories.remove(&status.task_id)
            && !history.has_registered
            && (history.has_timed_out || view::is_own_failure(status))
        {
            return self.failed_start(status, history).await;
        }
        (self.say)(Notice::TaskEnded { task_id: status.task_id.clone(), why: view::why(status) });
        Ok(())
    }
}
