//! Keeps YARN running: looks at its state, and starts the daemons that it needs on offers.

mod events;

use std::time::{Duration, Instant};

use headroom_client::{Client, ClientError, Framework, scheduler};
use headroom_proto::v1::{Cluster, FrameworkInfo, Offer, TaskStatus};

use crate::capacity::Resize;
use crate::daemon::{Daemon, Environment};
use crate::error::YarnError;
use crate::manager::Manager;
use crate::notice::Notice;
use crate::resizing;
use crate::running::Running;
use crate::scaling::{self, Demand};
use crate::settings::Settings;
use crate::shortage;
use crate::view::{self, View};

/// Time that YARN survives without this process.
const FAILOVER: Duration = Duration::from_secs(24 * 3600);
/// After this many failures of the ResourceManager in a row, YARN gives up.
const MAX_FAILURES: u32 = 3;
/// A wish that no offer fulfils for this long is reported.
const TIMEOUT: Duration = Duration::from_secs(5);
const REPORT_AGAIN: Duration = Duration::from_secs(60);

/// Whether the allocator knows the framework, also if it is disconnected.
pub(crate) async fn is_known(client: &Client, framework_id: &str) -> Result<bool, ClientError> {
    let cluster = client.cluster(false).await?;
    Ok(cluster.frameworks.iter().any(|framework| framework.framework_id == framework_id))
}

pub(crate) struct Scheduler<'a> {
    settings: &'a Settings,
    say: &'a dyn Fn(Notice),
    framework: Framework,
    running: Running,
    manager: Manager,
    offers: Vec<Offer>,
    /// Whether the allocator sends offers.
    is_offered: bool,
    has_served: bool,
    /// Failures of the ResourceManager since it last served.
    failures: u32,
    pending: Spell,
    idle: Spell,
    /// The time from which on an unfulfilled wish is reported.
    report_at: Option<Instant>,
    poll_at: Instant,
}

impl<'a> Scheduler<'a> {
    pub(crate) fn new(
        client: &Client,
        settings: &'a Settings,
        running: Running,
        say: &'a dyn Fn(Notice),
    ) -> Self {
        let info = FrameworkInfo {
            framework_id: running.framework_id.clone(),
            name: "yarn".into(),
            role: settings.role.clone(),
            user: settings.user.clone(),
            failover_timeout_ms: FAILOVER.as_millis() as u64,
            accepts_revocable: settings.lent,
            ..FrameworkInfo::default()
        };
        Scheduler {
            settings,
            say,
            framework: Framework::new(client, info),
            manager: Manager::new(&running.url),
            running,
            offers: Vec::new(),
            is_offered: true,
            has_served: false,
            failures: 0,
            pending: Spell::default(),
            idle: Spell::default(),
            report_at: None,
            poll_at: Instant::now(),
        }
    }

    pub(crate) fn has_served(&self) -> bool {
        self.has_served
    }

    pub(crate) fn framework(&self) -> &Framework {
        &self.framework
    }

    /// Manages YARN until it is ended, across restarts of the allocator.
    pub(crate) async fn run(&mut self) -> Result<(), YarnError> {
        match scheduler::run(self).await {
            Ok(never) => match never {},
            Err(YarnError::Client(_))
                if !self.framework.id().is_empty() && self.is_removed().await =>
            {
                (self.say)(Notice::Ended);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Whether somebody has ended the framework.
    async fn is_removed(&self) -> bool {
        let known = is_known(self.framework.client(), self.framework.id()).await;
        known.is_ok_and(|known| !known)
    }

    async fn update(&mut self, status: &TaskStatus) -> Result<(), YarnError> {
        self.framework.acknowledge(status).await?;
        if view::is_live(status.state()) {
            return Ok(());
        }
        let task_id = status.task_id.clone();
        (self.say)(Notice::TaskEnded { task_id: task_id.clone(), why: view::why(status) });
        if Daemon::of(&task_id) == Some(Daemon::Manager) {
            self.failures += 1;
            if self.failures == MAX_FAILURES {
                return Err(YarnError::ManagerFails { times: MAX_FAILURES, task: task_id });
            }
        }
        Ok(())
    }

    /// Compares what YARN has with what it needs, and acts.
    async fn poll(&mut self) -> Result<(), YarnError> {
        let cluster = self.framework.client().cluster(false).await?;
        let view = self.view(&cluster).await;
        if view.has_manager && view.metrics.is_some() {
            self.serves();
        }
        for resize in resizing::resizes(&view.nodes, &cluster.agents) {
            self.resize(&resize).await;
        }
        for node in scaling::surplus(&view).iter().filter(|node| !node.is_ending) {
            (self.say)(Notice::Ending { task_id: node.task_id.clone() });
            self.framework.kill(&node.task_id, None).await?;
        }
        let launched =
            match scaling::demand(&view, self.settings.lent, self.settings.node_memory_mib) {
                Some(demand) => self.fulfil(demand, &view, &cluster).await?,
                None => self.rest().await?,
            };
        let declined = std::mem::take(&mut self.offers);
        let declined = declined.into_iter().map(|offer| offer.offer_id).collect();
        self.framework.decline(declined).await?;
        if launched {
            // The rest of the offer may do for the next daemon. It would return only in some seconds.
            self.framework.revive().await?;
        }
        Ok(())
    }

    async fn view(&mut self, cluster: &Cluster) -> View {
        let metrics = self.manager.metrics().await.ok();
        let nodes = match metrics {
            Some(_) => self.manager.nodes().await.unwrap_or_default(),
            None => Vec::new(),
        };
        let view = view::of(cluster, self.framework.id(), metrics, &nodes);
        let pending = metrics.is_some_and(|metrics| metrics.containers_pending > 0);
        let idle = metrics.is_some_and(|metrics| metrics.apps_running + metrics.apps_pending == 0);
        View { pending_for: self.pending.last(pending), idle_for: self.idle.last(idle), ..view }
    }

    /// The next look tries again what fails.
    async fn resize(&self, resize: &Resize) {
        if self.manager.resize(resize).await.is_ok() {
            (self.say)(Notice::Resizing {
                task_id: resize.task_id.clone(),
                memory_mib: resize.capacity.memory_mib,
                virtual_cores: resize.capacity.virtual_cores,
            });
        }
    }

    fn serves(&mut self) {
        self.failures = 0;
        if !self.has_served {
            self.has_served = true;
            let configuration = self.settings.directory.configuration();
            (self.say)(Notice::Serving { url: self.running.url.clone(), configuration });
        }
    }

    /// Starts a daemon on the best offer, or waits for one. Returns whether it has started one.
    async fn fulfil(
        &mut self,
        demand: Demand,
        view: &View,
        cluster: &Cluster,
    ) -> Result<bool, YarnError> {
        if !self.is_offered {
            self.framework.revive().await?;
            self.is_offered = true;
        }
        let lends_only = cluster
            .agents
            .iter()
            .any(|agent| agent.hostname == self.settings.hostname && agent.lends_only);
        // Such a node has nothing else for the ResourceManager.
        let demand =
            Demand { revocable: demand.revocable || lends_only && self.settings.lent, ..demand };
        let chosen = scaling::choose(demand, &self.offers, &self.settings.hostname);
        let Some((offer_id, size)) = chosen.map(|(offer, size)| (offer.offer_id.clone(), size))
        else {
            self.report_shortage(demand, cluster)?;
            return Ok(false);
        };
        self.report_at = None;
        self.offers.retain(|offer| offer.offer_id != offer_id);
        let daemon = if demand.is_manager { Daemon::Manager } else { Daemon::new_node(&view.dead) };
        let environment = Environment {
            java: self.running.java.display().to_string(),
            classpath: self.running.classpath.clone(),
            user: self.settings.user.clone(),
        };
        let mut task = daemon.task(&environment, size);
        task.command.get_or_insert_default().environment.extend(self.settings.variables.clone());
        (self.say)(Notice::Launching {
            task_id: task.task_id.clone(),
            hostname: self.settings.hostname.clone(),
            cpus: size.cpus,
            memory_mib: size.memory_mib,
            revocable: demand.revocable,
        });
        self.framework.accept(offer_id, vec![task]).await?;
        Ok(true)
    }

    fn report_shortage(&mut self, demand: Demand, cluster: &Cluster) -> Result<(), YarnError> {
        let report_at = *self.report_at.get_or_insert_with(|| Instant::now() + TIMEOUT);
        if Instant::now() < report_at {
            return Ok(());
        }
        self.report_at = Some(Instant::now() + REPORT_AGAIN);
        let why = shortage::explain(demand, &cluster.agents, &self.settings.hostname)?;
        (self.say)(Notice::Waiting { why });
        Ok(())
    }

    /// Stops the offers until there is a wish again.
    async fn rest(&mut self) -> Result<bool, YarnError> {
        self.report_at = None;
        if self.is_offered {
            self.framework.suppress().await?;
            self.is_offered = false;
        }
        Ok(false)
    }
}

/// How long something has held without a break.
#[derive(Debug, Default)]
struct Spell {
    since: Option<Instant>,
}

impl Spell {
    fn last(&mut self, holds: bool) -> Duration {
        self.since = holds.then(|| self.since.unwrap_or_else(Instant::now));
        self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}
