//! The whole path on a node with untouched settings. The runner lets nothing run beside a module of this name.

use headroom_test_support::{needs, skip};
use headroom_tests::{LONG, Program, ReferenceCluster};

/// Grows until 3 % of the memory are available. If the kernel has to kill, it takes this process.
const OWNER: &str = "
import contextlib, mmap, time
open('/proc/self/oom_score_adj', 'w').write('1000')
held = []
while True:
    info = {line.split(':')[0]: int(line.split()[1]) for line in open('/proc/meminfo')}
    if info['MemAvailable'] > 0.03 * info['MemTotal']:
        held.append(mmap.mmap(-1, 32 << 20, mmap.MAP_PRIVATE))
        with contextlib.suppress(OSError):
            held[-1].madvise(mmap.MADV_HUGEPAGE)
        held[-1][::4096] = b'x' * (32 << 8)
    else:
        time.sleep(0.1)
";
const JOB: &str = "
import os, time
attempt = os.environ['HEADROOM_ATTEMPT']
with open('state/attempts', 'a') as file:
    file.write(attempt + ' ')
if attempt == '1':
    held = b'x' * (200 << 20)
    print('ready', flush=True)
    time.sleep(600)
open('result', 'w').write(open('state/attempts').read())
";

#[test]
fn a_lent_job_gives_its_memory_to_an_owner_resumes_and_is_fetched() {
    if std::env::var_os("HEADROOM_TEST_FILL_MEMORY").is_none() {
        return skip!("it fills all memory; set HEADROOM_TEST_FILL_MEMORY=1");
    }
    needs!(Python);
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.has_default_nodes = true;
    cluster.join(0, "");
    assert_eq!(cluster.nodes[0].shell("root").out("cat agent.toml"), "");
    let ann = cluster.laptop.shell("ann");
    ann.write_file("job.py", JOB);
    ann.out("headroom run --queue -n long -c 0.2 -m 300MiB --upload job.py --checkpoint state -o result python3 job.py");
    ann.until("headroom logs long | grep ready");
    let mut owner = Program::start("growing-owner", &["python3", "-c", OWNER]);
    let preempted =
        "until headroom inspect long | grep 'preempted.*out of memory'; do sleep 1; done";
    // Filling a large machine takes minutes.
    assert_eq!(ann.spawn(preempted).done_within(LONG).code, 0);
    assert!(owner.is_running(), "the owner was killed");
    drop(owner);
    assert_eq!(
        ann.out("headroom wait long >&2; headroom job fetch long >&2; cat long/result"),
        "1 2"
    );
}
