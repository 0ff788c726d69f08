//! The meter's report on a node, compared with the kernel's metrics.

use crate::support::{Bench, can_run, output, shell, wait};
use headroom_agent::{
    config::Config,
    meter::{Message, Meter, Metered, Outputs},
};
use headroom_agent_cgroups::Class;
use headroom_agent_measure::{
    files::{Cadence, Choice, NodeFiles, Reader, TaskFiles, TaskSampler},
    probe::{Probe, ProbeConfig},
};
use headroom_linux::{memory::cpu_list_bytes, poller::Poller};
use headroom_proto::v1::Report;
use headroom_test_support::skip;
use headroom_types::resources::Amounts;
use std::time::Duration;
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
    task::spawn_blocking,
};

/// The allocator subtracts the memory of tasks from that of the node, to know what others use.
#[tokio::test]
async fn the_memory_of_a_node_includes_files_that_its_tasks_use_often() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let read = "cat file file file > /dev/null";
    let spec = shell(&format!("head -c 200000000 /dev/zero > file; {read}; echo ready; sleep 100"));
    let container = bench.containers.launch(&spec).expect("launch");
    assert!(wait(|| output(&container, "stdout") == "ready\n"));
    let cgroup = container.cgroup().expect("cgroup");
    let mut reader = Reader::new(Choice::Pread, &[]);
    let mut files = [TaskFiles::open(&mut reader, cgroup)];
    TaskSampler::new().sample(&mut reader, &mut files, Cadence::All);
    if files[0].sample().active_file_bytes < Some(150_000_000) {
        return skip!("this kernel does not call these files active");
    }
    let mut node = NodeFiles::open(&mut reader);
    let mut used_mib = || {
        let memory = node.sample(&mut reader).memory.expect("memory");
        ((memory.total_bytes - memory.available_bytes - cpu_list_bytes()) >> 20) as f64
    };

    let (reports, mut report) = watch::channel(None);
    let outputs = Outputs {
        reports,
        lending: watch::channel(None).0,
        timelines: watch::channel(Vec::new()).0,
        kills: std::sync::Arc::new(|_| false),
    };
    let config = Config { state_dir: bench.state.path().to_owned(), ..Config::default() };
    let probe = Probe::load(&ProbeConfig { sched: false, block: false, ..ProbeConfig::default() });
    let meter = Meter::new(&config, Some(bench.tree.clone()), probe, outputs);
    let (orders, inbox) = mpsc::channel(1);
    let task = Metered {
        handle: 1,
        class: Class::Guaranteed,
        cgroup: Some(cgroup.clone()),
        name: "reader".into(),
        workload: headroom_agent::meter::Workload::FrameworkTask,
        request: Amounts::ZERO,
        weight_cpus: 1.0,
        ran: None,
    };
    orders.send(Message::Add(Box::new(task))).await.expect("added");
    let before = used_mib();
    let (poller, runtime) = (Poller::new().expect("a poller"), Handle::current());
    let step = Duration::from_millis(10);
    let running = spawn_blocking(move || meter.run(inbox, step, poller, &runtime));
    report.changed().await.expect("a report");
    drop(orders);
    running.await.expect("the meter stops with its inbox");
    let kernels = before.min(used_mib());
    let usage = |report: &Report| report.node.as_ref()?.usage.as_ref()?.memory_mib;
    let reported = report.borrow().as_ref().and_then(usage);
    assert!(reported > Some(kernels + 100.0), "{reported:?} MiB, and {kernels} without the files");
}
