//! Registries as they are: slow, overloaded, and each with its own habits.

use super::with_one_node;
use headroom_tests::ReferenceCluster;

/// Returns the command that runs a new image, whose top layer has 1 MiB.
fn new_image(cluster: &ReferenceCluster, name: &str) -> String {
    cluster.laptop.shell("ann").out(&format!(
        "head -c 1M /dev/urandom > weights; tar -cf top.tar weights; image {name} base.tar top.tar; push {name}"
    ));
    format!(
        "headroom run --image http://allocator:5002/library/{name} cat /weights | cmp - weights"
    )
}

#[test]
fn an_image_arrives_whatever_its_registry_does_on_the_way() {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let faults =
        ["break once", "500 once", "slow once", "signed URLs", "no HEAD", "short connections"];
    for (number, fault) in faults.into_iter().enumerate() {
        let run = new_image(&cluster, &format!("app{number}"));
        cluster.operator().out(&format!("echo {fault} > fault; : > requests.log"));
        cluster.laptop.shell("ann").out(&run);
        assert_eq!(
            cluster.operator().out("cat fault").is_empty(),
            fault.ends_with("once"),
            "{fault}"
        );
    }
    assert_eq!(cluster.operator().out("grep -c bytes= requests.log"), "5");
}

#[test]
fn a_registry_that_stalls_holds_up_no_other() {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let ann = cluster.laptop.shell("ann");
    let run = new_image(&cluster, "app");
    cluster.operator().out("echo stall > fault; : > requests.log");
    let login = cluster.login.shell("ann");
    let id = login
        .out("sbatch --parsable --container-image http://allocator:5002/library/app --wrap true");
    login.until(&format!("headroom why {id} | tee /dev/stderr | grep 'pulls the image'"));
    let _srun = login
        .spawn("exec srun --container-image http://allocator:5002/library/app true 2> progress");
    login.until("grep '^srun: node1 pulls the image' progress");
    ann.out(&run.replace("5002", "5000"));
    // A download is repeated when it has been silent for long, so the first one has not ended.
    assert_eq!(cluster.operator().out("grep -c bytes= requests.log || true"), "0");
}

#[test]
fn a_refusal_has_the_registrys_reason_and_is_not_repeated() {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let ann = cluster.laptop.shell("ann");
    let image = "--image http://allocator:5002/library/base";
    for (fault, words) in [("412", "412 (it has not been scanned)"), ("schema 1", "schema 1")] {
        cluster.operator().out(&format!("echo {fault} > fault"));
        ann.fails(&format!("headroom run {image} true"), words);
    }
    cluster.operator().out("echo 429 for hours > fault; : > requests.log");
    let digest = ann.out("skopeo inspect -f '{{.Digest}}' oci:oci:base");
    ann.out(&format!("headroom run --queue -n limited --array 1-20 {image}@{digest} true"));
    ann.until("headroom why limited | grep 'limits the number of pulls to 100 in 360 minutes'");
    assert_eq!(cluster.operator().out("wc -l < requests.log"), "1");
    let node = cluster.nodes[0].shell("root");
    let _local = node.spawn("exec python3 -m http.server -b 127.0.0.1 5000");
    node.until(": > /dev/tcp/localhost/5000");
    ann.fails("headroom run --image localhost:5000/base true", "allowed_host_ports");
}

#[test]
fn during_an_outage_a_tag_is_refused_with_the_digest_that_still_runs() {
    let Some((mut cluster, _registries)) = with_one_node("") else { return };
    let run = "headroom run --image http://allocator:5002/library/base cat /marker";
    cluster.laptop.shell("ann").out(&run.replace("run", "run --queue -n first"));
    cluster.laptop.shell("ann").out("headroom wait first");
    cluster.operator().out("echo 503 > fault");
    cluster.start_allocator();
    cluster.join(1, "");
    let ann = cluster.laptop.shell("ann");
    let done = ann.run(run);
    assert!(done.code == 125 && done.err.contains("used last"), "{done:?}");
    let pinned =
        done.err.split_whitespace().find(|word| word.contains("@sha256:")).expect("a digest");
    let line = format!("headroom run --constraint @hostname=node2 --image {pinned} cat /marker");
    assert_eq!(ann.out(&line), "in the image");
    cluster.laptop.shell("bob").fails(run, "503");
    let done = cluster
        .login
        .shell("ann")
        .run("sbatch -H --container-image http://allocator:5002/library/base --wrap 'cat /marker'");
    assert!(done.code != 0 && done.err.contains("used last"), "{done:?}");
}

#[test]
fn a_mirror_comes_before_docker_hub() {
    let Some((cluster, _registries)) = with_one_node("registry_mirror = 'http://allocator:5002'")
    else {
        return;
    };
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --image base true");
    assert_eq!(cluster.operator().out("grep -c blobs requests.log"), "2");
    new_image(&cluster, "app");
    cluster.operator().out("echo 412 > fault");
    ann.out("headroom run --image app cat /weights | cmp - weights");
}

#[test]
fn a_login_may_be_podmans_or_only_in_a_credential_store() {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let ann = cluster.laptop.shell("ann");
    let run = "headroom run --image http://allocator:5001/library/base true";
    ann.out(&format!(
        "mkdir containers; cp login/config.json containers/auth.json; {run}; rm -r containers"
    ));
    ann.fails(run, "private");
    ann.out(&format!(
        r#"mkdir -p .docker .local/bin; echo '{{"credsStore": "cloud"}}' > .docker/config.json
        IFS=: read -r name secret <<< "$(grep -om1 'c29tZW9u[^"]*' login/config.json | head -1 | base64 -d)"
        echo "read server; echo '{{\"Username\": \"$name\", \"Secret\": \"$secret\"}}'" | sed '1i#!/bin/sh' > helper
        install helper .local/bin/docker-credential-cloud; {run}"#
    ));
}

#[test]
fn a_sparse_file_is_unpacked_or_refused() {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("echo first > db; truncate -s 3M db; echo middle >> db; truncate -s 5M db");
    let run = |format: &str| {
        format!(
            "tar -cSf top.tar {format} db; image db base.tar top.tar; push db; headroom run --image db cat /db"
        )
    };
    for format in ["--format=posix", "--format=gnu"] {
        ann.out(&format!("{} | cmp - db", run(format)));
    }
    ann.fails(&run("--format=posix --sparse-version=0.1"), "is a sparse file");
}
