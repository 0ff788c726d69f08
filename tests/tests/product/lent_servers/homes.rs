//! What a job sees of its submitter's home, and of others' files.

use super::with_one_node;

/// Runs a line as a Slurm job in `~/project`, and prints the warnings and its output.
fn job(line: &str) -> String {
    format!(
        "mkdir -p project; cd project; sbatch -W -J job -o out --wrap '{line}' 2>&1 > /dev/null || true; cat out"
    )
}

#[test]
fn a_job_has_its_own_home_and_nothing_that_is_hidden() {
    let hidden =
        "hidden_paths = ['/srv/app', '/home/ann/private']\nwritable_paths = ['/home/ann/link']";
    let Some(cluster) = with_one_node("mkdir app; echo classified > app/file", hidden) else {
        return;
    };
    let ann = cluster.login.shell("ann");
    cluster.login.shell("bob").out("echo classified > file");
    ann.out(
        "mkdir data private; echo 1 > data/in; echo classified > private/file; ln -s /srv/app link",
    );
    assert_eq!(
        ann.out(&job(
            "cat ~/data/*; ln ~/data/in copy; echo 2 > ~/data/new; ls ~/.config/headroom"
        )),
        "1"
    );
    assert_eq!(ann.out("cat data/new"), "2");
    for (file, hidden) in [
        ("~bob/file", "/home"),
        ("~/private/file", "/home/ann/private"),
        ("../link/file", "/srv/app"),
    ] {
        let cause = format!("{hidden} is hidden");
        let errors = ann.out(&job(&format!("cat {file}")));
        assert!(errors.contains(&cause) && !errors.contains("classified"), "{errors}");
        let why = ann.out("headroom why $(sacct -XnP -o jobid | tail -1)");
        assert!(why.contains(&cause), "{why}");
    }
    for (line, dir) in [
        ("sbatch -o /srv/%u.out --wrap true", "/srv"),
        ("sbatch -e /tmp/errors --wrap true", "/tmp"),
        ("sbatch -o /dev/shm/out --wrap true", "/dev/shm"),
        ("ln -s /tmp/out link; sbatch -o link --wrap true", "/tmp"),
        ("srun -o /tmp/out true", "/tmp"),
    ] {
        ann.fails(&format!("cd project; {line}"), &format!("cannot write to your {dir} there"));
    }
    assert_eq!(ann.out("squeue -h"), "");
    let worker = format!(
        "cd project; sbatch -H --wrap 'worker tcp://{}:8786' 2>&1",
        cluster.nodes[0].address
    );
    assert!(cluster.nodes[0].shell("ann").out(&worker).contains("cannot connect"));
}

#[test]
fn a_home_that_is_not_shared_stays_hidden() {
    let own_home = "mkdir -m 777 /mnt/work; mount -t tmpfs -o uid=41001 own /home/ann; echo classified > /home/ann/file";
    let Some(mut cluster) = with_one_node(own_home, "") else { return };
    let line = format!("cd /mnt/work; {}", job("touch ~/new && cat /home/ann/file"));
    let output = cluster.login.shell("ann").out(&line);
    assert!(
        output.contains("another directory of that name") && output.contains("/home is hidden"),
        "{output}"
    );
    assert_eq!(cluster.nodes[0].shell("root").out("ls /home/ann"), "file");
    for (line, next) in [
        ("sbatch -o ~/out --wrap true", "move its output from /home/ann"),
        ("mkdir ~/venv; VIRTUAL_ENV=~/venv sbatch --wrap true", "the environment /home/ann/venv"),
    ] {
        cluster.login.shell("ann").fails(&format!("cd /mnt/work; {line}"), next);
    }

    cluster.join(1, "share_homes = false");
    let output = cluster.login.shell("ann").out(&job("ls /home/ann/.profile"));
    assert!(output.contains("share_homes") && output.contains("/home is hidden"), "{output}");
}

#[test]
fn a_sandbox_is_closed_to_the_group_of_its_user() {
    let Some(cluster) = with_one_node("", "") else { return };
    let sandbox = cluster.laptop.shell("ann").out("headroom run sh -c 'echo 1 > result; pwd'");
    let read = format!("cat {sandbox}/result");
    assert_eq!(cluster.nodes[0].shell("ann").out(&read), "1");
    cluster.nodes[0].shell("bob").fails(&read, "Permission denied");
    cluster.laptop.shell("bob").fails(&format!("headroom run {read}"), "No such file");
}
