//! A job starts only on nodes that see its working directory, and may write there.

use super::{OWN, Site};
use headroom_harness::daemon::wrapped;
use headroom_test_support::link_program;
use headroom_tests::{Settings, Workspace, can_run, program};
use nix::sys::signal::Signal;
use std::{fs, process::Command};

/// The command of a signed-in user, whose lent jobs are isolated.
fn sbatch_of_ann(site: &Site) -> String {
    let workspace = &site.cluster.workspace;
    let token = site
        .cluster
        .expect_success(&["token", "create", "ann", "--role", "lab", "--user", "nobody"]);
    let (token, ca) = (
        workspace.write("token", &token),
        workspace.write("ca", &site.cluster.expect_success(&["ca"])),
    );
    // The build's own folder may be closed to others.
    link_program(program("headroom").get_program(), workspace.path().join("headroom"));
    format!(
        "HOME=/nonexistent HEADROOM_CREDENTIAL={} HEADROOM_CA={} setpriv --reuid=nobody --regid=nogroup --clear-groups {}/headroom slurm sbatch",
        token.display(),
        ca.display(),
        workspace.path().display()
    )
}

#[test]
fn a_node_that_joins_or_returns_takes_queued_jobs_if_it_has_their_directory() {
    const LENDS: &str = "lend_only = true\ncpus = 64.0\nreclaim = \"off\"\n";
    let Some(mut site) = Site::start(&[LENDS, LENDS]) else { return };
    let sbatch = format!("{} --parsable -H -D study", sbatch_of_ann(&site));
    site.out("mkdir -m 777 study");
    site.agents[1].0.signal(Signal::SIGSTOP);
    let submit = |options: &str| {
        site.out(&format!("{sbatch} {options} -o %j --wrap 'printenv SLURMD_NODENAME'"))
    };
    let (returned, joined) = (submit("-N1 -w node1,node2"), submit("-x node2"));
    site.agents[1].0.signal(Signal::SIGCONT);
    site.cluster.expect_success(&["lending", "off", "--node", "node1"]);
    site.cluster.kill_allocator();
    site.cluster.start_allocator(&Settings::quick());
    let study = site.dir().join("study");
    site.add_node(LENDS, |agent| {
        let mut own = Command::new("unshare");
        own.args(["--mount", "sh", "-c", "mount -t tmpfs own \"$0\" && exec \"$@\""]).arg(&study);
        wrapped(own, &agent)
    });
    site.until("sinfo -h -n node3 -p lent -o %t | grep idle");
    site.out(&format!("scontrol release {returned},{joined}"));
    site.until_result(&returned, "COMPLETED|0:0");
    site.add_node(LENDS, |agent| agent);
    site.until_result(&joined, "COMPLETED|0:0");
    assert_eq!(site.out(&format!("cd study; cat {returned} {joined}")), "node2\nnode4");
    let history = site.cluster.expect_success(&["job", "history", "--json"]);
    assert!(!history.contains("node3"), "{history}");
}

#[test]
fn a_node_with_another_directory_of_that_name_gets_no_job() {
    if !can_run() {
        return;
    }
    let shared = Workspace::new();
    let dir = shared.path().join("data");
    fs::create_dir(&dir).expect("a directory");
    let has_own_copy = |agent: Command| {
        let mut own = Command::new("unshare");
        let line = "grep -q node1 \"$8\" || mount -t tmpfs own \"$0\" && exec \"$@\"";
        own.args(["--mount", "sh", "-c", line]).arg(&dir);
        own.arg(agent.get_program()).args(agent.get_args());
        own
    };
    let Some(site) = Site::start_with(&[OWN, OWN], has_own_copy) else { return };
    let sbatch = format!("cd {}; sbatch", dir.display());
    let nodes =
        site.out(&format!("{sbatch} -QW -c8 -a 1-4 --wrap 'printenv SLURMD_NODENAME'; cat *.out"));
    assert_eq!(nodes, ["node1"; 4].join("\n"));
    let done = site.run(&format!("{sbatch} -w node2 --wrap true"));
    assert!(
        done.code == 1 && done.err.contains("node2: it has another directory of that name"),
        "{done:?}"
    );
}

#[test]
fn an_isolated_job_writes_to_its_working_directory_and_nowhere_else() {
    if !can_run() {
        return;
    }
    let node = Workspace::new();
    let secret = node.path().display().to_string();
    let settings =
        format!("lend_only = true\ncpus = 64.0\nreclaim = \"off\"\nhidden_paths = [{secret:?}]\n");
    let Some(site) = Site::start(&[&settings]) else { return };
    let sbatch = sbatch_of_ann(&site);
    site.out(&format!("mkdir -m 777 study other {secret}/data; touch other/file"));
    let job = "srun touch result; ls ../other; touch /usr/x; id -un";
    site.out(&format!("{sbatch} -W -D study -o out --wrap '{job}' && [ -e study/result ]"));
    let out = site.out("cat study/out");
    assert!(
        out.contains("No such file") && out.contains("Read-only") && out.contains("nobody"),
        "{out}"
    );
    let done = site.run(&format!("{sbatch} -D {secret}/data --wrap true"));
    assert!(done.code == 1 && done.err.contains("hides it from lent tasks"), "{done:?}");
    // The grant is for the directory, not for what a link of that name leads to later.
    let id = site.out(&format!("{sbatch} --parsable -H -D study --wrap true"));
    site.out(&format!("mv study moved; ln -s {secret}/data study; scontrol release {id}"));
    site.until(&format!("sacct -XnP -o state -j {id} | grep FAILED"));
    assert_eq!(site.out(&format!("ls -A {secret}/data")), "");
}
