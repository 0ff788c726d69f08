//! `sbatch --nodes`, and lent GPUs.

use headroom_test_support::needs;
use headroom_tests::{ImageRegistries, LONG, NodeSize, ReferenceCluster, Shell};
use std::{env, path::Path};

/// Runs a script on both nodes, and prints its output with FIRST and SECOND for their names.
fn job(options: &str, script: &str) -> String {
    format!(
        "cat > job.sh <<'END'\n#!/bin/bash\nscontrol show hostnames > names\n{script}\nEND
         sbatch -QW -N2 -o out {options} job.sh || echo job $?
         sed \"s/$(head -1 names)/FIRST/g; s/$(tail -1 names)/SECOND/g\" out"
    )
}

#[test]
fn steps_run_on_all_nodes_or_on_those_that_they_name() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.login.shell("ann");
    let ranks = "echo $(hostname) $SLURM_NNODES $SLURM_NTASKS $SLURM_TASKS_PER_NODE $SLURM_JOB_NODELIST
        srun sh -c 'echo $SLURM_PROCID $SLURM_LOCALID $SLURM_NODEID $SLURMD_NODENAME $(hostname)' | sort
        srun -N1 -n1 -w $(tail -1 names) hostname; squeue -h -o '%D %C %t %N'";
    assert_eq!(
        ann.out(&job("--ntasks-per-node 2", ranks)),
        "FIRST 2 4 2(x2) FIRST,SECOND\n0 0 0 FIRST FIRST\n1 1 0 FIRST FIRST\n2 0 1 SECOND SECOND\n\
         3 1 1 SECOND SECOND\nSECOND\n2 4 R FIRST,SECOND"
    );
    let streams = "seq 100000 | srun wc -l; srun seq 100000 | sort | uniq -c | grep -c '^ *2 '
        srun -o both echo a; srun -o of-%t echo b; cat both of-0 of-1 | xargs
        for step in 1 2; do srun -N1 -n1 sh -c 'touch on-$(hostname); until ls on-node1 on-node2; do sleep 0.1; done' & done &> /dev/null
        wait; srun -K sh -c '[ $SLURM_PROCID = 0 ] || exit 7; sleep 600'";
    assert_eq!(
        ann.out(&job("", streams)),
        "job 7\n100000\n100000\n100000\na a b b\nsrun: error: SECOND: task 1: Exited with exit code 7"
    );
    assert_eq!(ann.out("sacct -XnP -o nnodes,state,exitcode"), "2|COMPLETED|0:0\n2|FAILED|7:0");
    assert_eq!(ann.out("srun -N2 hostname | sort"), "node1\nnode2");
    ann.fails("sbatch -N3 --wrap true", "needs 3 nodes");
}

#[test]
fn tasks_keep_their_output_in_the_grace_period_and_no_node_is_blamed() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.login.shell("ann");
    let task = r#"name=$1-$SLURM_PROCID; [ -z "$SLURM_RESTART_COUNT" ] || exit 0
        trap 'trap "" TERM; sleep 2; echo saving $name; sleep 1; touch saved-$name; exit' TERM
        touch ready-$name; while :; do sleep 0.1; done"#;
    ann.write_file("task.sh", &format!("{task}\n"));
    for (name, stop) in [("a", "scancel"), ("b", "scontrol requeue"), ("c", "scancel")] {
        let id = ann.out(&format!(
            "sbatch --parsable -N2 --open-mode append -o out --wrap 'srun bash task.sh {name}'"
        ));
        ann.until(&format!("ls ready-{name}-0 ready-{name}-1"));
        ann.out(&format!("{stop} {id}"));
        ann.until("! squeue -h | grep .");
        assert_eq!(
            ann.out(&format!("echo saved-{name}-*; grep -c 'saving {name}' out; rm ready-*")),
            format!("saved-{name}-0 saved-{name}-1\n2")
        );
    }
    let out = ann.out("cat out");
    assert!(!out.contains("are gone") && !out.contains("LOST"), "{out}");
}

/// Counts its SIGTERMs, and saves only when both ranks have one. One of them takes longer.
const COUNTING_TASK: &str = r#"name=$1-$SLURM_PROCID; [ -z "$SLURM_RESTART_COUNT" ] || exit 0
    trap 'echo >> terms-$name' TERM; hostname > ready-$name
    until [ -s terms-$1-0 -a -s terms-$1-1 ]; do sleep 0.1; done; sleep 1; [ $SLURM_PROCID = $2 ] && sleep 3
    echo saving $name && touch saved-$name
"#;

#[test]
fn each_task_gets_one_sigterm_however_its_job_is_stopped() {
    needs!(Python);
    let Some((cluster, _registries)) = with_image("") else { return };
    let ann = cluster.login.shell("ann");
    ann.write_file("task.sh", COUNTING_TASK);
    for (name, options, stop, slow_rank) in [
        ("a", "", "scancel ID", 1),
        ("b", "--container-image base", "scancel ID", 0),
        ("c", "", "scancel -s TERM ID.0", 1),
        ("d", "", "drain 0", 1),
        ("e", "--container-image base", "drain 1", 0),
        ("f", "", "drain 1", 1),
    ] {
        let id = ann.out(&format!(
            "sbatch --parsable -N2 --open-mode append -o out --wrap 'srun {options} sh task.sh {name} {slow_rank}'"
        ));
        ann.until(&format!("[ -s ready-{name}-0 -a -s ready-{name}-1 ]"));
        let drained =
            stop.strip_prefix("drain ").map(|rank| ann.out(&format!("cat ready-{name}-{rank}")));
        match &drained {
            Some(node) => cluster.operator().out(&format!("headroom drain {node}")),
            None => ann.out(&stop.replace("ID", &id)),
        };
        ann.until("! squeue -h -t R,CG | grep .");
        assert_eq!(
            ann.out(&format!(
                "cat terms-{name}-* | wc -l; echo saved-{name}-*; grep -c 'saving {name}' out; scancel -Q {id}"
            )),
            format!("2\nsaved-{name}-0 saved-{name}-1\n2"),
            "{options} {stop}"
        );
        if let Some(node) = drained {
            cluster.operator().until(&format!("headroom reactivate {node}"));
        }
    }
}

#[test]
fn the_lines_of_several_tasks_stay_whole_and_a_failed_write_fails_the_step() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let script = r#"whole() { sort -n | uniq -c | grep -c "^ *$1 "; }
        srun seq 300000 | whole 4; srun -N1 -n2 -o file seq 300000; whole 2 < file
        srun -N1 -n2 sh -c 'printf 1; sleep 1; echo 2'; srun -N1 -n2 printf x; echo
        srun -u -N1 -n2 -o early sh -c 'printf x; until grep -q xx early; do sleep 0.1; done'
        (ulimit -Sn 256; srun -O -N1 -n200 bash -c 'ulimit -n' | uniq -c | xargs)
        srun -N1 -n2 -o /dev/full echo lost; echo $?"#;
    assert_eq!(
        cluster.login.shell("ann").out(&job("--ntasks-per-node 2", script)),
        "300000\n300000\n12\n12\nxx\n200 256\n\
         srun: error: cannot write the output of FIRST: No space left on device (os error 28)\n1"
    );
}

#[test]
fn nothing_outlives_its_step_and_no_job_outlives_its_srun() {
    needs!(Procps, Python);
    let Some((cluster, _registries)) = with_image("") else { return };
    let ann = cluster.login.shell("ann");
    ann.write_file(
        "task.sh",
        "(sleep 0.1 &); setsid sh -c 'touch ready-$0; sleep 8601; :' $1-$SLURM_PROCID &
        until [ -e ready-$1-$SLURM_PROCID ]; do sleep 0.1; done; sleep 1
        echo zombies $(cat /proc/[0-9]*/stat | grep -c '(sleep) Z')\n",
    );
    let script = "srun sh task.sh a; srun --container-image base sh task.sh b; srun pgrep -cx sleep 2> /dev/null; true";
    assert_eq!(ann.out(&job("", script)), format!("{}0\n0", "zombies 0\n".repeat(4)));
    ann.out(
        "srun -N2 sh -c 'touch runs; sleep 8611' & until [ -e runs ]; do sleep 0.1; done; kill -KILL $!",
    );
    ann.until("! squeue -h | grep .");
}

#[test]
fn a_named_container_keeps_its_image_when_the_tag_moves() {
    let Some((cluster, _registries)) = with_image("") else { return };
    let ann = cluster.login.shell("ann");
    let script = "srun --container-image base --container-name kept sh -c 'echo $TMPDIR'
        touch started; until [ -e moved ]; do sleep 0.1; done
        srun -Q --container-name kept cat /marker; srun -Q --container-image base --container-name kept cat /marker
        srun --container-image base cat /marker";
    let running = ann.spawn(&job("", script));
    ann.until("ls started");
    cluster.laptop.shell("ann").out("push libc library/base");
    ann.out("touch moved");
    let expected = ["/tmp\n".repeat(2), "in the image\n".repeat(4), "in the job\n".repeat(2)];
    assert_eq!(running.done_within(LONG).out, expected.concat());
}

/// Nodes that claim so many CPUs lend most of them, whatever else runs on this machine.
fn two_nodes(cpus: u32) -> Option<ReferenceCluster> {
    let cluster = ReferenceCluster::with_nodes(&[NodeSize { cpus, memory_gib: 64 }; 2], "")?;
    cluster.login.shell("ann").until("sbatch --test-only -N1-2 --wrap true 2>&1 | grep '2 nodes'");
    Some(cluster)
}

#[test]
fn a_job_takes_as_many_nodes_as_its_tasks_need() {
    let Some(cluster) = two_nodes(10) else { return };
    let ann = cluster.login.shell("ann");
    let script =
        "srun printenv SLURMD_NODENAME | sort | uniq -c | awk '{ sum += $1 } END { print sum, NR }'
        squeue -h -j $SLURM_JOB_ID -o '%D %C'";
    ann.write_file("job.sh", &format!("#!/bin/bash\n{script}\n"));
    for (options, expected) in [("-n12", "12 2"), ("-n2 -c6", "2 2"), ("-N1-2 -n12", "12 2")] {
        let out = ann.out(&format!("sbatch -W -o out {options} job.sh >&2; cat out"));
        assert_eq!(out, format!("{expected}\n2 12"), "{options}");
    }
    ann.fails("sbatch -N1 -n12 job.sh", "--nodes keeps its tasks on one node");
    ann.fails("sbatch -n21 job.sh", "--ntasks=21 does not fit on the 2 nodes");
}

#[test]
fn exclusive_jobs_get_what_their_nodes_lend_and_take_turns() {
    let Some(cluster) = two_nodes(20) else { return };
    let ann = cluster.login.shell("ann");
    let script =
        "mkdir alone && touch started-$SLURM_JOB_ID || exit; until [ -e go ]; do sleep 0.1; done
        srun -n8 true && srun -N2 -n2 -c4 true && rmdir alone && echo $SLURM_CPUS_ON_NODE";
    ann.write_file("job.sh", &format!("#!/bin/bash\n{script}\n"));
    let notice = ann.out("sbatch -N2 --exclusive -o out-1 job.sh 2>&1");
    ann.out("sbatch -N2 --exclusive -o out-2 job.sh");
    ann.until("ls started-* && squeue -h -o %t | sort | xargs | grep -x 'PD R'");
    ann.out("touch go; headroom wait 1; headroom wait 2");
    let cpus: u32 = ann.out("cat out-1").parse().expect("a number");
    assert!(cpus >= 10 && notice.contains(&format!(": {cpus} CPUs")), "{cpus}: {notice}");
}

#[test]
fn each_task_of_an_array_has_several_nodes_and_a_fate_of_its_own() {
    let Some(mut cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.login.shell("ann");
    let rank = r#"index=$SLURM_ARRAY_TASK_ID; trap "touch warned-$index-$SLURM_PROCID" USR1
        hostname > ready-$index-${SLURM_RESTART_COUNT:-0}-$SLURM_PROCID
        until [ -e go-$index ]; do sleep 0.1; done; [ $index != 4 ]"#;
    ann.write_file("rank.sh", &format!("{rank}\n"));
    let id = ann.out("sbatch --parsable -N2 -a 1-5%2 --wrap 'srun bash rank.sh'");
    let after = ann.out(&format!(
        "sbatch --parsable -a 1-2 -d aftercorr:{id} --wrap 'touch after-$SLURM_ARRAY_TASK_ID'"
    ));
    let is_ready = |index: u32, start: u32| {
        format!("cat ready-{index}-{start}-* | sort | xargs | grep -x 'node1 node2'")
    };
    ann.until(&format!("{} && {}", is_ready(1, 0), is_ready(2, 0)));
    assert_eq!(
        ann.out(&format!("scancel {id}_5; squeue -h -j {id} -o '%K %t %D %r' | sort")),
        "1 R 2 None\n2 R 2 None\n3-4%2 PD 2 JobArrayTaskLimit"
    );
    ann.out(&format!("scontrol requeue {id}_2"));
    ann.until(&is_ready(2, 1));
    cluster.start_allocator();
    cluster.join_both("");
    let ann = cluster.login.shell("ann");
    ann.until(&format!("scancel -s USR1 {id}_1"));
    ann.until("ls warned-1-0 warned-1-1");
    assert_eq!(
        ann.out(&format!("echo ready-1-* warned-*; scancel {id}_2")),
        "ready-1-0-0 ready-1-0-1 warned-1-0 warned-1-1"
    );
    ann.until(&is_ready(3, 0));
    // So that the next task does not keep a place while this one waits for its restart.
    let second = ann.out("touch go-4; cat ready-3-0-1");
    cluster.operator().out(&format!("headroom lending off --node {second}"));
    ann.until("[ -z \"$(squeue -h -t R,CG)\" ]");
    cluster.operator().out(&format!("headroom lending on --node {second}"));
    ann.until(&is_ready(3, 1));
    ann.out(&format!(
        "grep 'starts again .* preempted on {second}' slurm-{id}_3.out; touch go-1 go-3"
    ));
    ann.until(&format!("[ -z \"$(squeue -h -j {id})\" -a -e after-1 ]"));
    assert_eq!(
        ann.out(&format!(
            "sacct -XnP -j {id} -o state,nnodes | xargs; echo after-*; scancel {after}"
        )),
        "COMPLETED|2 CANCELLED|2 COMPLETED|2 FAILED|2 CANCELLED|2\nafter-1"
    );
}

#[test]
fn a_script_can_copy_files_to_its_nodes_and_list_and_cancel_its_steps() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.login.shell("ann");
    let script = "srun -r1 -n1 hostname; srun -m cyclic -l hostname | sort | xargs; srun -w $(tail -1 names) -n4 true
        seq 50000 > data; chmod 750 data; sbcast data /tmp/; srun -n2 sh -c 'cmp data /tmp/data && stat -c %a /tmp/data'
        sbcast data /tmp/data 2>&1 | grep -c 'force replaces'; sbcast -f data /tmp/data
        scontrol show hostlist n1,n2,n3,m; sinfo -h -N -O NodeAddr | sort -u | wc -l; srun --mpi=list | grep -c pmi2";
    assert_eq!(
        ann.out(&job("--ntasks-per-node 2", script)),
        "SECOND\n0: FIRST 1: SECOND 2: FIRST 3: SECOND\n750\n750\n2\nn[1-3],m\n2\n1"
    );
    let script = "srun sleep 600 & until squeue -s | grep -q sleep; do sleep 0.1; done
        scancel $SLURM_JOB_ID.0; wait $!; echo $?; srun -J second sleep 600; echo $?";
    let id = ann.out(&format!("sbatch --parsable -N2 -o out -e err --wrap '{script}'"));
    ann.until(&format!(
        "squeue -s -h -o '%i %j %A' | xargs | grep -x '{id}.1 second 2 {id}.batch batch 1'"
    ));
    ann.fails(&format!("scancel {id}.0"), "Invalid job id");
    cluster.login.shell("bob").fails(&format!("scancel {id}.1"), "Kill job error");
    assert_eq!(
        ann.out(&format!("scancel -s TERM {id}.1; headroom wait {id} >&2; cat out")),
        "137\n143"
    );
}

#[test]
fn the_whole_job_starts_again_when_it_loses_any_node() {
    let Some(mut cluster) = ReferenceCluster::start() else { return };
    let id = cluster.login.shell("ann").out(
        r#"echo 'trap "touch warned-$SLURM_PROCID" USR1; hostname > ready-${SLURM_RESTART_COUNT:-0}-$SLURM_PROCID
            until [ -e go ]; do sleep 0.1; done' > rank.sh; sbatch --parsable -N2 --wrap 'srun bash rank.sh'"#,
    );
    let is_ready = |start: usize| {
        format!(
            "[ -s ready-{start}-0 -a -s ready-{start}-1 ] || {{ tail slurm-* ready-*; sacct -D; false; }}"
        )
    };
    for start in 0..2 {
        let ann = cluster.login.shell("ann");
        ann.until(&is_ready(start));
        let node = ann.out(&format!("cat ready-{start}-{start}"));
        cluster.operator().out(&format!("headroom lending off --node {node}"));
        ann.until("squeue -h -o %t | grep -x PD");
        cluster.operator().out(&format!("headroom lending on --node {node}"));
    }
    cluster.login.shell("ann").until(&is_ready(2));
    cluster.login.shell("ann").out(&format!("scontrol requeue {id}"));
    cluster.login.shell("ann").until(&is_ready(3));
    cluster.start_allocator();
    cluster.join_both("");
    let ann = cluster.login.shell("ann");
    ann.until(&format!("scancel -s USR1 {id}"));
    ann.until("ls warned-0 warned-1");
    ann.out(&format!("touch go; headroom wait {id}"));
    assert_eq!(ann.out("sacct -DXnP -o state | xargs"), "REQUEUED REQUEUED REQUEUED COMPLETED");

    for state in ["CANCELLED", "FAILED"] {
        let id = ann
            .out("rm -f go ready-*; sbatch --parsable --no-requeue -N2 --wrap 'srun bash rank.sh'");
        ann.until(&is_ready(0));
        match state {
            "CANCELLED" => ann.out(&format!("scancel {id}")),
            _ => cluster
                .operator()
                .out(&format!("headroom lending off --node {}", ann.out("cat ready-0-1"))),
        };
        ann.until(&format!("sacct -XnP -o state -j {id} | tee >(cat >&2) | grep {state}"));
    }
}

#[test]
fn a_job_that_exits_at_the_signal_before_a_drain_is_pending() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.login.shell("ann");
    ann.write_file(
        "task.sh",
        "trap 'exit 0' USR1; hostname > ready-$SLURM_PROCID; while :; do sleep 0.1; done\n",
    );
    ann.out("sbatch -N2 --signal USR1@20 --wrap 'srun sh task.sh'");
    ann.until("[ -s ready-0 -a -s ready-1 ]");
    cluster.operator().out(&format!("headroom drain --wait {}", ann.out("cat ready-1")));
    ann.until("squeue -h -o %t | grep -x PD && sacct -XnP -o state | grep -x PENDING");
}

fn with_allocator_settings(settings: &str) -> Option<ReferenceCluster> {
    let mut cluster = ReferenceCluster::without_nodes(&[])?;
    cluster.allocator_settings = settings.to_owned();
    cluster.start_allocator();
    cluster.join_both("");
    Some(cluster)
}

#[test]
fn a_job_names_the_node_whose_loss_has_restarted_it() {
    let settings = "agent_timeout = '5s'\n";
    let Some(cluster) = with_allocator_settings(settings) else { return };
    let ann = cluster.login.shell("ann");
    ann.out("sbatch -N2 -o out --wrap 'srun -r1 -N1 hostname > second; sleep 600'");
    ann.until("[ -s second ]");
    let second = ann.out("cat second");
    let node = cluster.nodes.iter().find(|node| node.shell("root").out("hostname") == second);
    let root = node.expect("that node").shell("root");
    root.out("ip rule add priority 1 blackhole");
    ann.until("squeue -h -o %t | grep -x PD");
    root.out("ip rule delete priority 1 blackhole");
    ann.until("grep 'starts again' out");
    let out = ann.out("cat out");
    assert!(out.contains(&format!("lost with its node on {second}")), "{out}");
}

/// Its node is cut off while the allocator runs, or while that starts again.
#[test]
fn a_job_on_a_node_that_is_cut_off_stops_writing_before_its_next_start() {
    let settings = "agent_timeout = '5s'\nagent_loss_window = '1s'\n";
    let Some(mut cluster) = with_allocator_settings(settings) else { return };
    let script = "#!/bin/sh\ntrap '' TERM\n\
                  until [ -e done ]; do hostname >> writers; sleep 0.1; done &\nwait\n";
    for restarts_allocator in [false, true] {
        let ann = cluster.login.shell("ann");
        ann.write_file("job.sh", script);
        let job = ann.out("rm -f done writers; sbatch --parsable job.sh");
        ann.until("[ -s writers ]");
        let old = ann.out("head -1 writers");
        let node = usize::from(old == "node2");
        cluster.nodes[node].shell("root").out("ip rule add priority 1 blackhole");
        if restarts_allocator {
            cluster.start_allocator();
        }
        let ann = cluster.login.shell("ann");
        ann.until(&format!("[ $(grep -cv {old} writers) -gt 20 ]"));
        assert_eq!(ann.out("uniq writers | wc -l"), "2");
        cluster.nodes[node].shell("root").out("ip rule delete priority 1 blackhole");
        ann.until(&format!("headroom run --constraint @hostname={old} true"));
        ann.out(&format!("touch done; headroom wait {job}; ! ls .headroom-restarted-*"));
        assert_eq!(ann.out(&format!("sacct -XnP -j {job} -o state")), "COMPLETED");
    }
}

fn never_starts(user: Shell<'_>, gpus: &str) {
    user.out(&format!("headroom run --queue -n waits --gpus {gpus} true"));
    user.until("headroom why waits | grep 'can never start'");
    user.out("headroom kill waits; ! headroom wait waits");
}

#[test]
fn only_the_gpus_that_the_operator_lists_are_lent() {
    needs!(CCompiler);
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[(tests, "/usr/local/src/tests")])
    else {
        return;
    };
    for node in &cluster.nodes {
        node.shell("root").out("cc -shared -fPIC -o libnvidia-ml.so.1 /usr/local/src/tests/gpus/nvml.c; echo export LD_LIBRARY_PATH=/srv > .profile");
    }
    cluster.join(0, "");
    never_starts(cluster.laptop.shell("ann"), "1");
    cluster.join_both("lent_gpus = ['GPU-2']");
    let ann = cluster.login.shell("ann");
    ann.out("for node in node1 node2; do headroom run --constraint @hostname=$node true; done");
    let visible = "printenv CUDA_VISIBLE_DEVICES";
    assert_eq!(
        ann.out(&format!("headroom run {visible}; headroom run --gpus 1 {visible}")),
        "\nGPU-2"
    );
    assert_eq!(ann.out(&job("--gpus 2", &format!("srun {visible}"))), "GPU-2\nGPU-2");
    never_starts(ann, "2");
    cluster.operator().out("headroom role set '*' --gpu-shares true");
    never_starts(ann, "0.5");
    // A second task would find the directory.
    ann.out(
        "sbatch -QW -a 1-4 --gpus 1 --wrap 'mkdir $(hostname) && sleep 1 && rmdir $(hostname)'",
    );
}

/// As Debian and Ubuntu install it, each node's /etc/hosts has its own name at 127.0.1.1.
fn join_with_usual_hosts_file(cluster: &mut ReferenceCluster) {
    for node in &cluster.nodes {
        node.shell("root").out(
            r#"sed "s/.* $(hostname)$/127.0.1.1 $(hostname)/" /etc/hosts > hosts; mount --bind hosts /etc/hosts
            hostname --ip-address | grep -x 127.0.1.1"#,
        );
    }
    cluster.join_both("");
}

#[test]
fn the_names_of_a_jobs_nodes_lead_to_their_addresses() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    join_with_usual_hosts_file(&mut cluster);
    let addresses = format!("{}\n{}", cluster.nodes[0].address, cluster.nodes[1].address);
    assert_eq!(
        cluster.login.shell("ann").out(&job("", "srun hostname --ip-address | sort")),
        addresses
    );
}

/// Of the images `base`, `app` and `libc`, only the last one has glibc.
fn with_image(settings: &str) -> Option<(ReferenceCluster, ImageRegistries)> {
    let (mut cluster, registries) = ImageRegistries::start(&[])?;
    cluster.laptop.shell("ann").out(
        "base_layer; image base base.tar; umoci config --image oci:base --config.env WORD=image; push base
        umoci config --image oci:base --tag app --config.workingdir /data; push app
        tar -chf libc.tar $(ldd $(which headroom) | grep -o '/[^ ]*'); echo in the job > marker; tar -cf top.tar marker
        image libc base.tar libc.tar top.tar; push libc",
    );
    cluster.join_both(settings);
    Some((cluster, registries))
}

#[test]
fn a_step_has_an_image_and_mounts_of_its_own() {
    run_steps_in_images("");
}

#[test]
fn a_step_has_an_image_on_nodes_without_isolation() {
    run_steps_in_images("isolation = 'off'");
}

fn run_steps_in_images(settings: &str) {
    let Some((cluster, _registries)) = with_image(settings) else { return };
    let ann = cluster.login.shell("ann");
    ann.out("mkdir in results; echo sent > in/file");
    let script = r#"export WORD=job OTHER=job
        srun -l --container-image docker.io#base --container-mounts ./in:/in:ro,$PWD/results:/results sh -c \
            'echo $(cat /marker /in/file in/file) $WORD $OTHER; touch /results/$SLURM_PROCID; ! touch /in/new 2> /dev/null' | sort
        echo results/* in/*
        one() { srun -Q -N1 -n1 "$@"; }
        one --container-image app --container-name kept pwd; one --container-name kept --container-workdir /bin pwd
        one --container-image base --container-env WORD sh -c 'echo $WORD'; echo typed | one --container-image base cat
        one --container-image base --no-container-mount-home sh -c 'test -e /home/ann/in || echo no home'
        one --container-image base sh -c 'exit 7' 2> /dev/null; echo $?
        srun --container-image base sh -c 'trap "exit 0" USR1; touch ready-$SLURM_PROCID; while :; do sleep 0.1; done' 2> /dev/null &
        until [ -e ready-0 -a -e ready-1 ]; do sleep 0.1; done; kill -USR1 $!; wait $!"#;
    assert_eq!(
        ann.out(&job("", script)),
        "0: in the image sent sent image job\n1: in the image sent sent image job\nresults/0 results/1 in/file\n\
         /data\n/bin\njob\ntyped\nno home\n7"
    );
    let script = "cat /marker; srun -N1 -n1 cat /marker; srun --container-image base cat /marker in/file | sort
        srun -N1 -n1 --container-mounts $PWD/in:/in cat /marker /in/file";
    assert_eq!(
        ann.out(&job("--container-image libc", script).replace("#!/bin/bash", "#!/bin/sh")),
        "in the job\nin the job\nin the image\nin the image\nsent\nsent\nin the job\nsent"
    );
}

#[test]
fn a_steps_containers_outlive_the_agent_and_end_with_their_srun_or_job() {
    let Some((mut cluster, _registries)) = with_image("") else { return };
    let ann = cluster.login.shell("ann");
    ann.write_file(
        "task.sh",
        "trap 'sleep 2; touch saved-$SLURM_PROCID; exit' TERM
        while :; do echo $$ > alive-$1-$SLURM_PROCID; sleep 0.1; done\n",
    );
    let script = "srun --container-image base sh task.sh 1 & until [ -e kill ]; do sleep 0.1; done; kill -KILL $!
        trap : TERM; srun --container-image base sh task.sh 2; true";
    let id = ann.out(&format!("sbatch --parsable -N2 --wrap '{script}'"));
    let both_run = |step: u32| format!("rm -f alive-*; sleep 1; ls alive-{step}-0 alive-{step}-1");
    ann.until(&both_run(1));
    cluster.join_both("");
    let ann = cluster.login.shell("ann");
    ann.until(&both_run(1));
    ann.out("touch kill");
    ann.until(&format!("{} && ! ls alive-1-*", both_run(2)));
    ann.out(&format!("scancel {id}"));
    ann.until("[ -z \"$(squeue -h)\" ]");
    assert_eq!(ann.out("rm alive-*; sleep 1; echo saved-* alive-*"), "saved-0 saved-1 alive-*");
}

#[test]
fn a_step_with_a_wrong_image_or_mount_fails_with_the_cause() {
    let Some((cluster, _registries)) = with_image("") else { return };
    cluster.login.shell("bob").out("echo private > secret");
    let ann = cluster.login.shell("ann");
    ann.out("ln -s /home/bob link");
    for (options, cause) in [
        ("base --container-mounts /home/bob/secret:/x", "/home/bob/secret"),
        ("base --container-mounts $PWD/link/secret:/x", "link/secret"),
        ("base --container-mounts /srv/state/agent:/x", "/srv/state"),
        ("base --container-mounts /tmp:x", "--container-mounts=/tmp:x"),
        ("none", "no such image"),
        ("none --container-name kept", "no such image"),
        ("http://allocator:5000", "only a registry"),
        ("./train.sqsh", "name the image that it was imported from"),
    ] {
        let out = ann.out(&job("", &format!("srun --container-image {options} cat /x")));
        assert!(
            out.starts_with("job ") && out.contains(cause) && !out.contains("private"),
            "{options}: {out}"
        );
    }
    assert_eq!(ann.out("squeue -h"), "");
    ann.until("[ -z \"$(headroom ps | grep slurm)\" ]");
}

#[test]
#[ignore = "cargo xtask test pytorch"]
fn pytorch_reaches_the_same_loss_on_two_nodes_as_on_one() {
    let prefix = env::var("HEADROOM_PYTORCH").expect("cargo xtask test pytorch sets it");
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/pytorch");
    let installed =
        [(Path::new(&prefix), "/usr/local/src/pytorch"), (&example, "/usr/local/src/example")];
    let (mut cluster, _registries) =
        ImageRegistries::start(&installed).expect("this test needs root");
    // PyTorch has more than a gigabyte, so the image has only glibc and `torchrun`, and gets the rest as a mount. The
    // first line of `torchrun` has the path at which it was installed.
    cluster.laptop.shell("ann").out(
        "base_layer; mkdir -p top/usr/local/bin; sed '1c #!/opt/conda/bin/python' /usr/local/src/pytorch/bin/torchrun > top/usr/local/bin/torchrun
        chmod +x top/usr/local/bin/torchrun; tar -cf top.tar -C top .
        tar -chf libc.tar /lib64/ld-linux* /lib/*-linux-gnu/lib{c,m,mvec,dl,rt,util,resolv,pthread}.so.? --ignore-failed-read
        image torch base.tar libc.tar top.tar; push torch",
    );
    join_with_usual_hosts_file(&mut cluster);
    let ann = cluster.login.shell("ann");
    ann.out("cp /usr/local/src/example/* .; sed '1c #!/usr/local/src/pytorch/bin/python' /usr/local/src/pytorch/bin/torchrun > .local/bin/torchrun; chmod +x .local/bin/torchrun");
    let runs = [(1, "train.sh"), (2, "train.sh"), (2, "train_in_image.sh")];
    let [one, two, in_image] = runs.map(|(nodes, script)| {
        let line = format!(
            "IMAGE=torch MOUNTS=$PWD:/workspace,/usr/local/src/pytorch:/opt/conda:ro sbatch -QW --nodes {nodes} -o out {script} || cat out >&2
            sed -n 's/^{nodes} ranks: //p' out"
        );
        let done = ann.spawn(&line).done_within(LONG);
        assert!(done.out.starts_with("loss 0."), "{script}: {done:?}");
        done.out
    });
    println!("one node: {one}two nodes: {two}two nodes, in an image: {in_image}");
    assert_eq!([&two, &in_image], [&one; 2]);
}
