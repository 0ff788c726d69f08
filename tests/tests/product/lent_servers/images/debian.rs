//! An image of Debian with Python, which `cargo xtask test images` makes.

use super::downloads;
use headroom_tests::{Docker, ImageRegistries};

#[test]
#[ignore = "cargo xtask test images"]
fn a_hundred_tasks_pull_each_layer_once() {
    let (cluster, _registries) = ImageRegistries::with_python();
    let token = cluster.operator().out("headroom token create plain --role '*' --user bob");
    let line = format!(
        "echo '{token}' > token; headroom ca > ca; rm -r .config; mkdir project; cd project
         export HEADROOM_ADDRESS={} HEADROOM_CREDENTIAL=~/token HEADROOM_CA=~/ca
         echo 'import os; print(int(os.environ[\"HEADROOM_INDEX\"]) ** 2, file=open(\"square\", \"w\"))' > train.py
         (headroom run -n sweep --array 1-100 --image python:3.11 --dir . -o square python train.py
          headroom wait sweep; headroom job fetch sweep) >&2; cat sweep/{{1..100}}/square",
        cluster.address()
    );
    let squares = Vec::from_iter((1..=100).map(|index| (index * index).to_string()));
    assert_eq!(cluster.laptop.shell("bob").out(&line), squares.join("\n"));
    // Two layers and the configuration.
    assert_eq!(downloads(&cluster), "1 1 1");
}

/// What docs/reference/images.md lists as the node's or the task's own.
const NOT_OF_THE_IMAGE: &str =
    "^((dev|proc|sys|srv|run)[/ ]|etc/(passwd|group|hosts|hostname|resolv.conf) )";

#[test]
#[ignore = "cargo xtask test images"]
fn a_task_sees_the_tree_that_umoci_unpacks() {
    let (cluster, _registries) = ImageRegistries::with_python();
    let ann = cluster.laptop.shell("ann");
    let files = ann.out(&format!(
        "umoci unpack --rootless --image /usr/local/src/python/oci:python bundle; find bundle -type f -perm /6000 | xargs chmod ug-s
         find bundle -type d -perm /6000 | xargs chmod ug-s; cp /usr/local/src/tests/images/tree.py .
         python3 tree.py bundle/rootfs | grep -Ev '{NOT_OF_THE_IMAGE}' > expected; wc -l < expected"
    ));
    assert!(files.parse::<u32>().unwrap() > 5_000);
    println!("{files} files are compared");
    cluster.on_login_network(|| {
        let docker = Docker::start(&["--insecure-registry=0.0.0.0/0"]).expect("Docker");
        let name = format!("{}:5000/library/python:3.11", cluster.allocator.address);
        let saved = docker.socket().with_file_name("saved.tar");
        let _ = (
            docker.run(&["pull", &name]),
            docker.run(&["save", &name, "-o", &saved.to_string_lossy()]),
        );
        assert!(
            ann.command("cat > saved.tar")
                .stdin(std::fs::File::open(saved).unwrap())
                .status()
                .unwrap()
                .success()
        );
    });
    for image in ["python:3.11", "./saved.tar"] {
        ann.out(&format!(
            "headroom run --image {image} python -B -c \"$(cat tree.py)\" / | grep -Ev '{NOT_OF_THE_IMAGE}' | diff expected -"
        ));
    }
}

#[test]
#[ignore = "cargo xtask test images"]
fn another_python_than_the_laptops_is_named() {
    let (cluster, _registries) = ImageRegistries::with_python();
    let invitation =
        cluster.operator().out("headroom invite --person ann | grep -om1 '[0-9.]*:5050/[^ ]*'");
    let line = format!(
        "/usr/local/src/other/bin/python -m venv venv; venv/bin/pip install --no-index -f /usr/local/src/client/wheels /usr/local/src/headroom/integrations/python
         push python team/python; DOCKER_CONFIG=login venv/bin/python -c 'from headroom_cluster import *; \
         sign_in(\"{invitation}\"); Executor(Options(image=\"team/python\")).submit(int).result()'"
    );
    cluster
        .laptop
        .shell("ann")
        .fails(&line, "the task has Python 3.11, and your functions need 3.13");
}

#[test]
#[ignore = "cargo xtask test images"]
fn uv_downloads_a_package_once_for_a_user_and_a_node() {
    let (cluster, _registries) = ImageRegistries::with_python();
    let _index = cluster
        .operator()
        .spawn("exec python3 -m http.server -d /usr/local/src/client/wheels 8000 2> index.log");
    let line = "python3 -m zipfile -e /usr/local/src/client/wheels/uv-*.whl .; install uv-*/scripts/uv uv-program
        headroom run --constraint @hostname=node1 -m 512MiB $IMAGE --upload uv-program ./uv-program run --no-index \
            --find-links http://allocator:8000 --with numpy python -c 'import numpy'";
    let downloads = ["", "", "--image=python:3.11"].map(|image| {
        cluster.laptop.shell("ann").out(&format!("IMAGE={image}; {line}"));
        cluster.operator().out("grep -c 'GET /numpy.* 200' index.log")
    });
    assert!(downloads.iter().all(|count| *count == downloads[0]), "{downloads:?}");
}

#[test]
#[ignore = "cargo xtask test images"]
fn an_image_supplies_the_python_for_requirements_and_executors() {
    let (cluster, _registries) = ImageRegistries::with_python();
    let _index = cluster
        .operator()
        .spawn("exec python3 -m http.server -d /usr/local/src/client/wheels 8000");
    for node in &cluster.nodes {
        node.hide_java_and_python();
    }
    let ann = cluster.laptop.shell("ann");
    ann.write_file("wanted", "--no-index\n--find-links http://allocator:8000\nnumpy\n");
    ann.fails("headroom run --requirements wanted true", "choose an image");
    ann.out("headroom run --requirements wanted --image python:3.11 python -c 'import numpy'");

    ann.out(
        "mkdir app; echo 'VALUE = 7' > app/helper.py; tar -cf app.tar app
         umoci raw add-layer --image oci:python --tag app app.tar
         umoci config --image oci:app --config.entrypoint python3 --config.workingdir /app; push app",
    );
    let call = |options: &str| {
        format!(
            "/usr/local/src/client/venv/bin/python -c 'from headroom_cluster import *
with Executor(Options(image=\"app\", requirements=\"wanted\", {options})) as it:
    print(it.submit(lambda: __import__(\"numpy\").abs(__import__(\"helper\").VALUE)).result())'"
        )
    };
    ann.fails(&call(""), "Options(no_entrypoint=True)");
    assert_eq!(ann.out(&call("no_entrypoint=True")), "7");
}
