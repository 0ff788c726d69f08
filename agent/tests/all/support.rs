//! A containerizer on a cgroup tree and state directory of the test's own, removed afterwards.

use headroom_agent_cgroups::{Class, Hierarchy, Tree};
use headroom_agent_runtime::{
    containerizer::{Container, Containerizer},
    containers::{
        Check, CheckKind, Command, ContainerSpec, Layout, Monitoring, Nesting,
        output_files::Rotation,
    },
};
use headroom_test_support::skip;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use headroom_agent_core::exit::{Exit, Outcome};

pub(crate) mod agent;

/// Far above the need of any test.
const TIMEOUT: Duration = Duration::from_secs(180);
static COUNTER: AtomicU32 = AtomicU32::new(0);

/// Whether the test can run here; says why not.
pub(crate) fn can_run() -> bool {
    headroom_test_support::is_privileged()
        && match Hierarchy::detect() {
            Ok(_) => true,
            Err(e) => {
                skip!("{e}");
                false
            }
        }
}

/// The state directory and the tree of one test.
pub(crate) struct Bench {
    pub(crate) state: tempfile::TempDir,
    pub(crate) tree: Tree,
    pub(crate) containers: Containerizer,
}

impl Bench {
    pub(crate) fn new() -> Bench {
        Bench::with_cgroups(true)
    }

    /// Without cgroups: as an agent that may not make any.
    pub(crate) fn without_cgroups() -> Bench {
        Bench::with_cgroups(false)
    }

    fn with_cgroups(cgroups: bool) -> Bench {
        let unique = COUNTER.fetch_add(1, Ordering::Relaxed);
        let parent = format!("headroom-test-{}-{unique}", std::process::id());
        let hierarchy = Hierarchy::detect().expect("cgroups");
        let tree = Tree::create(&hierarchy, &parent).expect("tree");
        let state = tempfile::tempdir().expect("state dir");
        let exe = headroom_harness::binaries::find("headroom");
        // The task's user must be able to pass through to its sandbox.
        let open = std::os::unix::fs::PermissionsExt::from_mode(0o711);
        std::fs::set_permissions(state.path(), open).expect("permissions");
        let containers =
            Containerizer::new(Layout::new(state.path()), exe, cgroups.then(|| tree.clone()))
                .expect("containerizer");
        Bench { state, tree, containers }
    }

    /// As [`Self::new`], with limits on the outputs.
    pub(crate) fn rotating(bytes: u64, files: u32) -> Bench {
        let mut bench = Bench::new();
        bench.containers = bench.containers.clone().with_rotation(Rotation { bytes, files });
        bench
    }

    /// Launches, waits for the end, and checks that the container is empty.
    pub(crate) fn run(&self, spec: &ContainerSpec) -> (Container, Exit) {
        let container = self.containers.launch(spec).expect("launch");
        let exit = wait_exit(&container);
        assert!(procs(&container).is_empty(), "left: {:?}", procs(&container));
        (container, exit)
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        for slice in [self.tree.guaranteed(), self.tree.revocable()] {
            let _ = slice.thaw();
            let _ = slice.kill_all(Duration::from_secs(5));
        }
        self.containers.stop();
        wait(|| self.tree.supervisors().procs().is_ok_and(|pids| pids.is_empty()));
        if let Err(e) = self.tree.remove() {
            eprintln!("the test's cgroups stay: {e}");
        }
    }
}

pub(crate) fn shell(line: &str) -> ContainerSpec {
    let unique = COUNTER.fetch_add(1, Ordering::Relaxed);
    ContainerSpec {
        id: format!("c-{unique}"),
        agent: "a-1".into(),
        framework: "f-1".into(),
        task: format!("t-{unique}"),
        name: "test".into(),
        command: Command::Shell(line.into()),
        batch: Vec::new(),
        job: None,
        fails_on_memory_kill: false,
        uris: Vec::new(),
        one_output: false,
        requirements: None,
        exec_prefix: Vec::new(),
        env: BTreeMap::new(),
        user: None,
        class: Class::Guaranteed,
        request_cpus: 0.5,
        limit_cpus: None,
        memory_bytes: 256 << 20,
        pids_limit: Some(256),
        grace_ms: 5_000,
        no_new_privs: false,
        isolation: None,
        image: None,
        principal: String::new(),
        package_cache: None,
        node_files: Vec::new(),
        starts_containers: false,
        account_name: None,
        replaced_files: Default::default(),
        gpus: Vec::new(),
        gpu_minors: None,
        volumes: Vec::new(),
        mounts: Vec::new(),
        docker: None,
        monitoring: Default::default(),
        nesting: Nesting::default(),
        payload: String::new(),
    }
}

/// A command that looks at the task again and again.
pub(crate) fn checked_by(line: &str) -> Monitoring {
    let command = Command::Shell(line.into());
    let kind = CheckKind::Command { command, env: Default::default(), user: None };
    let check = Check { kind, delay_ms: 0, interval_ms: 30, timeout_ms: 5_000, tolerance: None };
    Monitoring { check: Some(check), ..Monitoring::default() }
}

pub(crate) fn wait(mut done: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        if done() {
            return true;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    false
}

pub(crate) fn wait_exit(container: &Container) -> Exit {
    let mut exit = None;
    wait(|| {
        exit = container.exit().expect("exit document");
        exit.is_some()
    });
    let log = std::fs::read_to_string(container.dir().join("supervisor.log")).unwrap_or_default();
    exit.unwrap_or_else(|| panic!("no exit; supervisor's log: {log}"))
}

pub(crate) fn procs(container: &Container) -> Vec<i32> {
    container.cgroup().expect("cgroup").procs().expect("procs")
}

pub(crate) fn output(container: &Container, name: &str) -> String {
    // The supervisor makes it shortly after the launch.
    std::fs::read_to_string(container.sandbox().join(name)).unwrap_or_default()
}

pub(crate) fn is_there(path: &Path) -> bool {
    path.exists()
}

pub(crate) fn exited(code: i32) -> Outcome {
    Outcome::Exited(code)
}
