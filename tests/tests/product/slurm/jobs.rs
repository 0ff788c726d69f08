//! What jobs and their steps do.

use super::{OWN, Site};
use nix::sys::signal::Signal;

#[test]
fn odd_names_stay_in_their_cell_and_other_jobs_are_not_touched() {
    let Some(site) = Site::start(&[OWN]) else { return };
    site.cluster
        .expect_success(&["run", "--queue", "--name", "web", "--cpus", "0.1", "sleep", "600"]);
    let id = site.out(r"sbatch --parsable -H -J $'a|b%j\n7|COMPLETED JobState=X' --wrap true");
    let name = "a_b%j_7_COMPLETED JobState=X";
    assert_eq!(site.out("squeue -h -o '%i|%j|%T'"), format!("{id}|{name}|PENDING"));
    assert_eq!(site.out("sacct -nP -o jobid,jobname,state"), format!("{id}|{name}|PENDING"));
    assert_eq!(site.out("scontrol show job | grep -o 'JobState=[A-Z]*'"), "JobState=PENDING");
    assert!(site.cluster.expect_success(&["job", "list"]).contains("slurm-a-b-j"));
    site.out("scancel --me 1; scancel --me");
    site.until_result(&id, "CANCELLED|0:0");
    site.cluster.wait_for_state("web", "running");
}

#[test]
fn a_script_and_its_variables_arrive_byte_for_byte() {
    let Some(site) = Site::start(&[OWN]) else { return };
    site.out(
        r#"printf '#!/bin/bash\n# caf\xe9\nmodule "$1"; echo "$ODD" 100%% \xe9; cat\n' > job.sh; echo input > in
        module() { echo "loaded $1"; }; export -f module
        ODD=$'\xff\n"' sbatch -W -i in -o out job.sh $'\xfe'
        cmp out <(printf 'loaded \xfe\n\xff\n" 100%% \xe9\ninput\n')"#,
    );
    let done = site.run("{ echo '#!/bin/sh'; yes '# filler'; } | sbatch");
    assert!(done.code == 1 && done.err.contains("120 KiB"), "{done:?}");
    let done = site.run("sbatch -W -o absent/out -A lab --mail-type=END --wrap true");
    assert_eq!((done.code, done.err.lines().count()), (1, 2), "{done:?}");
    assert!(
        done.err.contains("--account=lab, --mail-type=END") && done.err.contains("absent exists"),
        "{done:?}"
    );
    assert_eq!(site.out("sbatch -QW -o big --mem 20M --wrap 'exec tail /dev/zero'; sacct -XnP -o state | tail -1"), "OUT_OF_MEMORY");
}

#[test]
fn each_kind_of_dependency_waits_for_its_own_event() {
    let Some(site) = Site::start(&[OWN]) else { return };
    let first =
        site.out("sbatch --parsable -J one --wrap 'until [ -e go ]; do sleep 0.1; done; exit 1'");
    for kind in ["after", "afterany", "afternotok", "afterok"] {
        site.out(&format!("sbatch -d {kind}:{first} --wrap 'touch {kind}.ran'"));
    }
    site.out("sbatch -J one -d singleton --wrap 'touch singleton.ran'");
    site.until("[ -e after.ran ]");
    assert_eq!(site.out("ls *.ran; touch go"), "after.ran");
    site.until("[ \"$(squeue -h -o %r)\" = DependencyNeverSatisfied ]");
    assert_eq!(site.out("echo *.ran"), "after.ran afterany.ran afternotok.ran singleton.ran");
}

#[test]
fn what_workflow_managers_submit_is_accepted() {
    let Some(site) = Site::start(&[OWN]) else { return };
    site.out(r"{ echo '#!/bin/sh'; seq -f ': ln -s /a/long/path/to/one/of/the/inputs/%0100g' 1000; echo 'touch $SLURM_ARRAY_TASK_ID.ran'; } > job.sh");
    let first = site.out("sbatch --parsable '--array=[1-3]' job.sh");
    let held = site.out("for _ in $(seq 101); do sbatch --parsable -H --wrap true; done");
    let held = held.replace('\n', ":");
    let last = site.out(&format!("sbatch --parsable -d afterok:{first}:{held} --wrap 'ls 3.ran'"));
    assert_eq!(site.out(&format!("squeue -h -j {last} -o %r")), "Dependency");
    site.out(&format!("scontrol release {}", held.replace(':', ",")));
    site.until_result(&last, "COMPLETED|0:0");
}

#[test]
fn a_job_can_depend_on_single_tasks_and_be_cancelled_when_they_fail() {
    let Some(site) = Site::start(&[OWN]) else { return };
    let first = site.out(
        "sbatch --parsable -a 1-3 --wrap 'case $SLURM_ARRAY_TASK_ID in 1) exit 1;; 3) sleep 600;; esac'",
    );
    let after = |options: &str| {
        site.out(&format!("sbatch --parsable {} --wrap true", options.replace("ID", &first)))
    };
    let second = first.parse::<u64>().expect("a number") + 2;
    for met in ["afterok:ID_2", "afternotok:ID_1", "after:ID_3", &format!("afterok:{second}")] {
        site.until_result(&after(&format!("-d {met}")), "COMPLETED|0:0");
    }
    site.until_result(&after("--kill-on-invalid-dep=yes -d afterok:ID_1"), "CANCELLED|0:0");
    let stuck = after("-d afterok:ID_1");
    site.until(&format!("scontrol show job {stuck} | grep 'NeverSatisfied .*:{first}_1(failed)'"));
    let each = after("-a 1-3 --kill-on-invalid-dep=yes -d aftercorr:ID");
    site.until_result(&format!("{each}_2"), "COMPLETED|0:0");
    site.until_result(&format!("{each}_1"), "CANCELLED|0:0");
    assert_eq!(
        site.out(&format!("squeue -h -j {each} -o '%i %r'")),
        format!("{each}_[3] Dependency")
    );
    let done = site.run(&format!("sbatch -d afterok:{first}_4 --wrap true"));
    assert!(done.code == 1 && done.err.contains("has no task 4"), "{done:?}");
}

#[test]
fn steps_take_turns_on_the_cpus_of_their_job() {
    let Some(site) = Site::start(&[OWN]) else { return };
    site.out(
        r#"sbatch -W -n2 -o out <<'END'
#!/bin/bash
for step in 1 2 3 4 5; do
    srun -n1 sh -c 'mkdir a 2> /dev/null && own=a || { mkdir b && own=b; } || exit; sleep 0.3; rmdir $own; echo ran' &
done
wait
srun -K sh -c '[ $SLURM_PROCID = 0 ] && exec sleep 600; exit 9' 2> /dev/null
echo $?
srun -n2 srun -n1 printenv SLURM_PROCID
END"#,
    );
    assert_eq!(site.out("xargs < out"), "ran ran ran ran ran 9 0 0");
}

#[test]
fn srun_outside_of_a_job_streams_both_ways_and_cancels_on_an_interrupt() {
    let Some(site) = Site::start(&[OWN]) else { return };
    assert_eq!(
        site.out("mkdir sub; seq 200000 | srun -D sub sh -c 'cat; basename $PWD' | tail -2"),
        "200000\nsub"
    );
    let mut srun = site.spawn("exec srun sh -c 'echo begun; exec sleep 600'");
    srun.wait_for_output("begun", headroom_tests::LONG);
    srun.signal(Signal::SIGINT);
    assert_eq!(srun.done().code, 143);
    assert_eq!(site.out("sacct -XnP -o state"), "COMPLETED\nCANCELLED");
}

#[test]
fn a_job_is_warned_before_its_limit_and_requeues_itself_without_the_allocator() {
    let Some(site) = Site::start(&[OWN]) else { return };
    site.out(
        r#"sbatch -W -a 4 -t 1 --signal=B:USR1@59 --open-mode=append -o out <<'END'
#!/bin/bash
trap 'HEADROOM_ADDRESS=none:none scontrol requeue $SLURM_JOB_ID; exit 1' USR1
echo "start ${SLURM_RESTART_COUNT-first} of $SLURM_ARRAY_TASK_ID"
[ "$SLURM_RESTART_COUNT" = 2 ] || { sleep 600 & wait; }
END"#,
    );
    assert_eq!(site.out("grep ^start out"), "start first of 4\nstart 1 of 4\nstart 2 of 4");
    site.out("scontrol requeue 1_4");
    site.until("grep 'start 3' out");
}

#[test]
fn a_job_that_loses_a_process_for_memory_has_not_completed() {
    let Some(site) = Site::start(&[OWN]) else { return };
    let id = site.out("sbatch --parsable --mem 50 --wrap 'tail /dev/zero; echo done'");
    site.out(&format!("sbatch -d afterok:{id} --wrap true"));
    site.until_result(&id, "OUT_OF_MEMORY|0:125");
    site.until("[ \"$(squeue -h -o %r)\" = DependencyNeverSatisfied ]");
    assert!(site.run("sbatch --mem 0 --wrap true").err.contains("reserves 256 MiB"));
}

#[test]
fn steps_that_run_at_once_have_different_gpus() {
    let Some(site) = Site::start(&["cpus = 8.0\ngpus = 2\n"]) else { return };
    for option in ["--gpus-per-task=1", "--gres=gpu:1"] {
        // This node only counts its GPUs, so the script names them.
        site.out(&format!(
            r#"sbatch -W -n2 --gres=gpu:2 -o out <<'END'
#!/bin/sh
export CUDA_VISIBLE_DEVICES=a,b
step() {{ srun --exact -n1 {option} sh -c 'echo $CUDA_VISIBLE_DEVICES; until [ $(wc -l < out) = 2 ]; do sleep 0.1; done'; }}
step & step; wait
END"#
        ));
        assert_eq!(site.out("sort out"), "a\nb", "{option}");
    }
}

#[test]
fn an_updated_job_runs_once_with_its_new_values() {
    let Some(site) = Site::start(&[OWN]) else { return };
    for (options, runs) in [("", "new"), ("-a 1-2", "new\nnew")] {
        let id = site.out(&format!(
            "rm -f runs; sbatch --parsable -H {options} --wrap 'echo $SLURM_JOB_NAME >> runs'"
        ));
        site.out(&format!(
            "scontrol update JobId={id} JobName=new; squeue | grep Held && scontrol release {id}"
        ));
        site.until("[ -z \"$(squeue -h)\" ]");
        assert_eq!(site.out("cat runs"), runs);
        assert!(
            site.run(&format!("scontrol update JobId={id} Nice=1"))
                .err
                .contains("no longer pending")
        );
    }
}
