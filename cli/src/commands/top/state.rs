//! The state of the live view: the last data, the selection and the sort order.

use headroom_proto::v1::Cluster;

use super::history::{Curves, History};
use super::popup::Popup;
use super::rows::{NodeRow, Snapshot, Sort};
use crate::failure::Failure;
use crate::render::bar::{self, Amount};
use crate::render::json::TaskRecord;

/// The list that has the focus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Focus {
    Nodes,
    Tasks,
}

/// The state of the live view.
#[derive(Debug)]
pub(crate) struct TopState {
    pub(crate) address: String,
    pub(crate) snapshot: Snapshot,
    /// CPUs and memory of all nodes.
    pub(crate) totals: [Amount; 2],
    pub(crate) warnings: Vec<String>,
    pub(crate) waiting: u64,
    /// The reason why the data is outdated, if it is.
    pub(crate) trouble: Option<String>,
    pub(crate) focus: Focus,
    pub(crate) sort: Sort,
    pub(crate) reverse: bool,
    pub(crate) help: bool,
    pub(crate) popup: Option<Popup>,
    /// Only tasks with this text in a name are shown.
    pub(crate) filter: String,
    /// Whether keys go into the filter.
    pub(crate) is_typing: bool,
    /// The task that is ended when the user says yes.
    pub(crate) to_end: Option<TaskName>,
    /// If set, only this node's tasks are shown.
    pub(crate) only_node: Option<String>,
    /// The selection is stored by identity, so that sorting does not change it.
    node: Option<String>,
    task: Option<TaskName>,
    history: History,
}

impl TopState {
    pub(crate) fn new(address: String, cluster: Cluster) -> Self {
        let mut board = TopState {
            address,
            snapshot: Snapshot { step: 0, nodes: Vec::new(), tasks: Vec::new() },
            totals: [Amount::default(); 2],
            warnings: Vec::new(),
            waiting: 0,
            trouble: None,
            focus: Focus::Nodes,
            sort: Sort::Cpu,
            reverse: false,
            help: false,
            popup: None,
            filter: String::new(),
            is_typing: false,
            to_end: None,
            only_node: None,
            node: None,
            task: None,
            history: History::default(),
        };
        board.take(Ok(cluster));
        board
    }

    /// Updates the data, or stores the error.
    pub(crate) fn take(&mut self, snapshot: Result<Cluster, Failure>) {
        let cluster = match snapshot {
            Ok(cluster) => cluster,
            Err(failure) => {
                self.trouble = Some(failure.to_string());
                return;
            }
        };
        self.trouble = None;
        self.snapshot = Snapshot::of(&cluster);
        self.history.add(&self.snapshot.nodes);
        self.totals = bar::totals(&cluster.agents);
        self.waiting = crate::waiting::count(&cluster);
        self.warnings = cluster.warnings;
        self.arrange();
    }

    /// Sorts the lists and keeps the selection on an existing row.
    pub(crate) fn arrange(&mut self) {
        self.snapshot.sort(self.sort, self.reverse);
        if self.selected_node().is_none() {
            self.node = self.snapshot.nodes.first().map(|row| row.node.agent_id.clone());
        }
        if self.selected_task().is_none() {
            self.task = self.tasks().first().map(|task| key(task));
        }
    }

    /// The tasks to show.
    pub(crate) fn tasks(&self) -> Vec<&TaskRecord> {
        let wanted = |task: &&TaskRecord| {
            let names = [
                &task.task_id,
                &task.name,
                &task.hostname,
                &task.framework_name,
                &task.role,
                &task.state,
            ];
            self.only_node.as_ref().is_none_or(|agent_id| task.agent_id == *agent_id)
                && names.iter().any(|name| name.contains(&self.filter))
        };
        self.snapshot.tasks.iter().filter(wanted).collect()
    }

    pub(crate) fn selected_node(&self) -> Option<usize> {
        self.snapshot.nodes.iter().position(|row| Some(&row.node.agent_id) == self.node.as_ref())
    }

    pub(crate) fn selected_task(&self) -> Option<usize> {
        self.tasks().iter().position(|task| Some(key(task)) == self.task)
    }

    pub(crate) fn node(&self) -> Option<&NodeRow> {
        self.selected_node().and_then(|at| self.snapshot.nodes.get(at))
    }

    /// The selected task.
    pub(crate) fn task(&self) -> Option<TaskName> {
        self.task.clone().filter(|_| self.selected_task().is_some())
    }

    pub(crate) fn curves(&self) -> Option<&Curves> {
        self.node.as_ref().and_then(|agent_id| self.history.of(agent_id))
    }

    /// Moves the selection in the list with the focus.
    pub(crate) fn step(&mut self, by: isize) {
        let to = |at: Option<usize>, length: usize| {
            at.unwrap_or(0).saturating_add_signed(by).min(length.saturating_sub(1))
        };
        match self.focus {
            Focus::Nodes => {
                let at = to(self.selected_node(), self.snapshot.nodes.len());
                self.node = self.snapshot.nodes.get(at).map(|row| row.node.agent_id.clone());
            }
            Focus::Tasks => {
                let at = to(self.selected_task(), self.tasks().len());
                self.task = self.tasks().get(at).map(|task| key(task));
            }
        }
    }

    /// Switches between the tasks of the selected node and all tasks.
    pub(crate) fn toggle_node(&mut self) {
        self.only_node = match self.only_node.take() {
            Some(_) => None,
            None => self.node.clone(),
        };
        self.arrange();
    }
}

/// Different frameworks can have tasks with the same id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TaskName {
    pub(crate) framework_id: String,
    pub(crate) task_id: String,
}

fn key(task: &TaskRecord) -> TaskName {
    TaskName { framework_id: task.framework_id.clone(), task_id: task.task_id.clone() }
}

#[cfg(test)]
mod tests {
    use super::super::rows::tests::cluster;
    use headroom_client::ClientError;

    use super::*;

    #[test]
    fn the_selection_stays_on_its_node_and_within_the_list() {
        let mut board = TopState::new("http://a:1".into(), cluster());
        assert_eq!(board.node().expect("one").node.agent_id, "a");
        board.step(1);
        assert_eq!(board.node().expect("one").node.agent_id, "b");
        board.sort = Sort::Name;
        board.reverse = true;
        board.arrange();
        assert_eq!((board.selected_node(), board.node().expect("one").node.tasks), (Some(0), 0));
        board.step(99);
        assert_eq!(board.selected_node(), Some(1));
        board.step(-99);
        assert_eq!(board.selected_node(), Some(0));
    }

    #[test]
    fn one_node_s_tasks_only() {
        let mut board = TopState::new("http://a:1".into(), cluster());
        board.step(1);
        board.toggle_node();
        assert!(board.tasks().is_empty());
        assert_eq!((board.selected_task(), board.task()), (None, None));
        board.toggle_node();
        assert_eq!(board.tasks().len(), 2);
        board.filter = "bus".into();
        board.arrange();
        assert_eq!(board.tasks().len(), 1);
        assert_eq!(board.task().map(|task| task.task_id).as_deref(), Some("busy"));
    }

    #[test]
    fn without_an_answer_the_old_snapshot_stays() {
        let mut board = TopState::new("http://a:1".into(), cluster());
        let gone = Failure::Client(ClientError::Unreachable {
            address: "http://a:1".into(),
            cause: "gone".into(),
            outage: headroom_client::Outage::Silent,
        });
        board.take(Err(gone));
        assert!(board.trouble.as_ref().expect("trouble").contains("no allocator answers"));
        assert_eq!(board.snapshot.step, 7);
        board.take(Ok(Cluster::default()));
        assert_eq!((board.trouble.as_ref(), board.node().is_none()), (None, true));
        board.step(1);
    }
}
