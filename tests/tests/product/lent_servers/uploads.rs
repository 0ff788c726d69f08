//! Files from a laptop that nobody can connect to.

use headroom_test_support::needs;
use headroom_tests::ReferenceCluster;

#[test]
fn every_kind_of_run_gets_its_files() {
    needs!(Git, Python);
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    let _server = ann.spawn("exec python3 -m http.server 8000");
    ann.until("echo > /dev/tcp/laptop/8000");
    assert_ne!(
        cluster.nodes[0].shell("root").run("timeout 1 bash -c 'echo > /dev/tcp/laptop/8000'").code,
        0
    );

    ann.out("mkdir app; printf '#!/bin/sh\necho ran\n' > app/script; chmod +x app/script");
    assert_eq!(ann.out("headroom run app/script"), "ran");
    assert_eq!(ann.out("headroom run --dir app ./script"), "ran");
    assert_eq!(ann.out("seq 1000 | headroom run --stdin wc -l"), "1000");
    assert_eq!(
        ann.out("job=$(headroom run -d app/script); headroom wait $job >&2; headroom logs $job"),
        "ran"
    );
    let gang = "headroom gang -n 2 --per-node 1 --hostfile --dir app sh -c 'echo $(./script; wc -l < hostfile)' | sort";
    assert_eq!(ann.out(gang), "[0] ran 2\n[1] ran 2");
}

#[test]
fn a_python_project_learns_what_it_lacks_and_can_bring_it() {
    needs!(Git, Python);
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "mkdir -p project/data shared; cd project; echo 1 > data/in; echo 2 > ../shared/in; echo 3 > kept.csv
        ln -s ../shared shared; printf 'data/\n.venv\n*.csv\n' > .gitignore; git init -q; git add -f kept.csv
        python3 -m venv --without-pip .venv; echo 'FOUR = 4' > $(echo .venv/lib/*/site-packages)/package.py
        echo 'import package; print(package.FOUR + sum(int(open(name).read())
            for name in [\"data/in\", \"shared/in\", \"kept.csv\"]))' > train.py",
    );
    let run = "cd project; . .venv/bin/activate; headroom run --dir .";
    let lacking = ann.run(&format!("{run} python train.py"));
    for words in ["leaves out .venv/, data/", "shared -> ../shared", "--upload .venv"] {
        assert!(lacking.code != 0 && lacking.err.contains(words), "{words}: {lacking:?}");
    }
    for python in ["python", ".venv/bin/python"] {
        let whole = ann
            .run(&format!("{run} --upload .venv --upload data --dir ../shared {python} train.py"));
        assert_eq!((&*whole.out, &*whole.err), ("10\n", ""));
    }
    let variables = "'echo $USER $LANG $PYTHONUNBUFFERED $OMP_NUM_THREADS $HEADROOM_TASK_CPUS'";
    assert_eq!(ann.out(&format!("headroom run -c 1.5 sh -c {variables}")), "ann C.UTF-8 1 2 1.5");
    ann.out("headroom run --env-all sh -c 'touch ~/file'");
}

#[test]
fn an_upload_that_breaks_is_repeated() {
    let Some(mut cluster) = ReferenceCluster::start() else { return };
    let line = "headroom run --upload large sh -c 'cksum < large'";
    let sum = cluster.laptop.shell("ann").out("head -c 30M /dev/urandom > large; cksum < large");
    let client =
        cluster.laptop.shell("ann").spawn(&format!("echo $$ > pid; kill -STOP $$; exec {line}"));
    // The client runs for moments, until the allocator has a part of the file.
    headroom_tests::wait_until("the upload begins", || {
        cluster
            .laptop
            .shell("ann")
            .until("kill -CONT $(cat pid); sleep 0.02; kill -STOP $(cat pid)");
        cluster.operator().run("find state/inputs -type f -size +0 | grep .").code == 0
    });
    cluster.kill_allocator();
    cluster.laptop.shell("ann").out("kill -CONT $(cat pid)");
    cluster.start_allocator();
    let done = client.done();
    assert!(
        done.code == 0 && done.out.trim_end() == sum && done.err.contains("trying again"),
        "{done:?}"
    );
}

#[test]
fn an_uploaded_binary_runs_only_on_nodes_of_its_architecture() {
    needs!(Git);
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    let other = if cfg!(target_arch = "aarch64") { "x86_64" } else { "aarch64" };
    cluster.join(0, &format!("[attributes]\narch = '{other}'"));
    let ann = cluster.laptop.shell("ann");
    ann.out("mkdir app; cp /bin/uname app; echo '#!/bin/true' > script; chmod +x script; headroom run ./script");
    for form in
        ["app/uname", "--stdin app/uname", "--dir app ./uname", "--upload app/uname:b/c b/c"]
    {
        let job = ann.out(&format!("headroom run --queue {form}"));
        ann.until(&format!("headroom why {job} | tee >(cat >&2) | grep -w arch"));
    }
    assert_eq!(ann.out("headroom run --constraint arch app/uname -n"), "node1");

    cluster.join(1, "");
    let ann = cluster.laptop.shell("ann");
    assert_eq!(ann.out("headroom run app/uname -n"), "node2");
    assert_eq!(ann.out("headroom run --constraint arch=$(uname -m) uname -n"), "node2");
}
