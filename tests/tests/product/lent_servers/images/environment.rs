//! What a task finds in its image: the image's own home and variables, and what its node adds.

use headroom_test_support::needs;

use super::{with_one_node, without_nodes};

#[test]
fn an_image_keeps_its_variables_and_a_home_with_packages() {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "mkdir -p top/{root,home/user}/.local; echo of root > top/root/.local/package; echo of user > top/home/user/.local/package
         tar -cf top.tar -C top .; image root base.tar top.tar; push root
         umoci config --image oci:root --tag user --config.env HOME=/home/user --config.env UV_PYTHON_INSTALL_DIR=/python
         push user",
    );
    let read = "sh -c 'cat ~/.local/package'";
    assert_eq!(ann.out(&format!("headroom run --image root {read}")), "of root");
    assert_eq!(ann.out(&format!("headroom run --env-all --image user {read}")), "of user");
    let variables = "sh -c 'echo $UV_PYTHON_INSTALL_DIR $PATH $OWN'";
    assert_eq!(
        ann.out(&format!("OWN=passed headroom run --env-all --image user {variables}")),
        "/python /usr/local/bin:/usr/bin:/bin passed"
    );
    assert_eq!(
        ann.out(&format!("headroom run -e PATH=/bin --image user {variables}")),
        "/python /bin"
    );
    // An image without such a home leaves it where results are collected.
    ann.out("headroom run -n plain --image base -o result sh -c 'echo made > ~/result'; headroom job fetch plain; cat plain/result");
}

#[test]
fn a_node_gives_its_tasks_a_proxy_and_its_certificates() {
    let settings = "task_environment = { https_proxy = 'http://proxy:3128' }
        task_ca_file = '/etc/ssl/certs/ca-certificates.crt'";
    let Some((cluster, _registries)) = with_one_node(settings) else { return };
    let expected = format!("http://proxy:3128\n{}", cluster.operator().out("cat authority.pem"));
    for image in ["", "--image base"] {
        let line = format!("headroom run {image} sh -c 'echo $https_proxy; cat $SSL_CERT_FILE'");
        assert_eq!(cluster.laptop.shell("ann").out(&line), expected);
    }
}

#[test]
fn a_mount_shows_only_what_the_task_would_see_without_its_image() {
    let Some((mut cluster, _registries)) = without_nodes() else { return };
    cluster.nodes[0].shell("root").out(
        "cd /mnt; mkdir -m 777 data scratch; mkdir -p closed/open; chmod 700 closed; echo read > data/file
         ln -s /proc/self/fd/3 link",
    );
    cluster.join(0, "");
    cluster
        .laptop
        .shell("ann")
        .fails("headroom run --image base --mount /mnt/data:/in true", "hides it");
    cluster.join(0, "readable_paths = ['/mnt']\nwritable_paths = ['/mnt/scratch']");
    let ann = cluster.laptop.shell("ann");
    let run = |mount: &str, line: &str| {
        format!("headroom run --image base --mount {mount} sh -c '{line}'")
    };
    assert_eq!(ann.out(&run("/mnt/data:/in/data", "cat /in/data/file")), "read");
    assert_eq!(ann.out(&run("/mnt/data/file:/marker", "cat /marker")), "read");
    ann.out(&run("/mnt:/all", "echo written > /all/scratch/file"));
    assert_eq!(cluster.nodes[0].shell("ann").out("cat /mnt/scratch/file"), "written");
    for mount in ["/mnt/data:/out", "/mnt/scratch:/out:ro"] {
        ann.fails(&run(mount, "touch /out/new"), "Read-only");
    }
    for (source, words) in [
        ("/home/bob", "hides it"),
        ("/root", "hides it"),
        ("/mnt/closed", "may not open it"),
        ("/mnt/closed/open", "may not open it"),
        ("/mnt/link", "cannot mount /mnt/link"),
    ] {
        ann.fails(&run(&format!("{source}:/in"), "true"), words);
    }
    ann.fails(&run("data:/in", "true"), "whole paths");
}

/// The GPU and its driver are imitations.
#[test]
fn a_task_with_a_gpu_gets_the_driver_of_its_node() {
    needs!(CCompiler);
    let Some((mut cluster, _registries)) = without_nodes() else { return };
    cluster.nodes[0].shell("root").out(
        "cc -shared -fPIC -o libnvidia-ml.so.1 /usr/local/src/tests/gpus/nvml.c; echo export LD_LIBRARY_PATH=/srv > .profile
         mount -t tmpfs own /run; mkdir /run/cdi /usr/local/src/driver; cd /usr/local/src/driver
         echo driver > libcuda.so.550.54; ln -s libcuda.so.550.54 libcuda.so.1; echo other > libother.so.1
         printf '#!/bin/sh\\necho tool\\n' > nvidia-smi; chmod +x nvidia-smi",
    );
    cluster.join(0, "lent_gpus = ['GPU-2']");
    let ann = cluster.laptop.shell("ann");
    let run = "headroom run --gpus 1 --image base sh -c 'cd $LD_LIBRARY_PATH && cat * /usr/lib64/libcuda.so.1 && nvidia-smi'";
    ann.fails(run, "the node has no CDI file");
    let root = cluster.nodes[0].shell("root");
    root.out("cp /usr/local/src/tests/gpus/cdi.yaml /run/cdi/nvidia.yaml");
    assert_eq!(ann.out(run), "driver\ndriver\ndriver\ntool");
    ann.fails("headroom run --image base nvidia-smi", "nvidia-smi");
    root.out("rm /usr/local/src/driver/libcuda.so.550.54");
    ann.fails(run, "`nvidia-ctk cdi generate` again");
}
