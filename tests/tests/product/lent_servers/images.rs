//! Tasks in images, on nodes without Docker.

mod bad_input;
mod caches;
mod debian;
mod environment;
mod other_clients;
mod registries;
mod store;
mod working_dir;

use headroom_test_support::needs;
use headroom_tests::{ImageRegistries, ReferenceCluster};

/// With the image `base` at all registries, and no nodes yet.
fn without_nodes() -> Option<(ReferenceCluster, ImageRegistries)> {
    let (cluster, registries) = ImageRegistries::start(&[])?;
    cluster.laptop.shell("ann").out("base_layer; image base base.tar; push base");
    Some((cluster, registries))
}

fn with_one_node(settings: &str) -> Option<(ReferenceCluster, ImageRegistries)> {
    let (mut cluster, registries) = without_nodes()?;
    cluster.join(0, settings);
    Some((cluster, registries))
}

/// How often each node has downloaded each layer and configuration.
fn downloads(cluster: &ReferenceCluster) -> String {
    let line = "awk '/GET .*blobs.* 200 / {print $1, $7}' access.log | sort | uniq -c | awk '{print $1}' | xargs";
    cluster.operator().out(line)
}

#[test]
fn a_task_in_an_image_is_an_ordinary_isolated_task() {
    needs!(Git);
    let Some((mut cluster, _registries)) = with_one_node("") else { return };
    let ann = cluster.laptop.shell("ann");
    let script = "cat /marker input; id -un; echo changed > /marker; ls /usr/lib /home/bob 2>&1 | grep -c such
        grep CapEff /proc/self/status | cut -f2; echo made > result";
    let line = format!(
        "mkdir project; cd project; echo sent > input
        headroom run -n first --image base --dir . -o result sh -c '{script}'
        headroom job fetch first >&2; cat first/result"
    );
    assert_eq!(ann.out(&line), "in the image\nsent\nann\n2\n0000000000000000\nmade");

    ann.out("headroom run -d -n long --image base sh -c 'echo own > /new; sleep 600'");
    cluster.join(0, "");
    let ann = cluster.laptop.shell("ann");
    ann.until("headroom exec long cat /new");
    assert_eq!(ann.out("headroom exec long cat /marker"), "in the image");

    let steps =
        "echo $HEADROOM_ATTEMPT >> state/n; [ $HEADROOM_ATTEMPT = 2 ] || exit 85; xargs < state/n";
    assert_eq!(
        ann.out(&format!("headroom run --image base --checkpoint state sh -c '{steps}'")),
        "1 2"
    );
    ann.fails(
        "headroom run --image base -m 16MiB dd if=/dev/zero of=/dev/null bs=200M count=1",
        "memory",
    );
    ann.fails("headroom run --image base --volume /etc:/host true", "cannot be used with");
    ann.fails("headroom run --image base python3", "python3");
    ann.fails("headroom run --image base", "no default command");
    ann.out("headroom run --image base -n many --array 1-200 sh -c 'cat /marker && rm /marker'; headroom wait many");
    assert_eq!(downloads(&cluster), "1 1");
}

#[test]
fn every_form_of_an_image_gives_the_same_files_and_settings() {
    needs!(Curl);
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        r#"mkdir -p top/data; touch top/.wh.gone top/data/{.wh..wh..opq,new}; tar -cf top.tar -C top .
        image app base.tar top.tar
        umoci config --image oci:app --config.env WORD=hello --config.workingdir /data --config.entrypoint sh \
            --config.entrypoint -c --config.cmd 'echo $WORD * /gon?'
        push app; push app library/docker --format v2s2
        skopeo copy -q --dest-compress-format zstd oci:oci:app oci:zstd; grep -rq tar+zstd zstd; tar -cf zstd.tar -C zstd .
        skopeo copy -q oci:oci:app docker-archive:docker.tar; gzip -k docker.tar
        umoci config --image oci:base --tag foreign --architecture s390x; push foreign library/app:foreign
        native=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
        entry() {
            skopeo inspect --raw oci:oci:$1 > manifest
            printf '{"mediaType": "application/vnd.oci.image.manifest.v1+json", "size": %d, "digest": "sha256:%.64s",
                "platform": {"os": "linux", "architecture": "%s"}}' $(wc -c < manifest) "$(sha256sum < manifest)" $2
        }
        curl -fX PUT -H 'Content-Type: application/vnd.oci.image.index.v1+json' allocator:5000/v2/library/app/manifests/all \
            -d "{\"schemaVersion\": 2, \"manifests\": [$(entry foreign s390x), $(entry app $native)]}""#,
    );
    cluster.operator().out("echo redirect > fault");
    for image in [
        "http://allocator:5002/library/app",
        "app:all",
        "docker",
        "./zstd.tar",
        "docker.tar",
        "docker.tar.gz",
    ] {
        assert_eq!(ann.out(&format!("headroom run --image {image}")), "hello new /gon?", "{image}");
    }
    assert_eq!(ann.out("headroom run --image app -e WORD=own 'echo $WORD'"), "own");
    assert_eq!(ann.out("headroom run --image app --no-entrypoint echo plain"), "plain");
    ann.fails("headroom run --image app:foreign true", "it is for linux/s390x");
}

#[test]
fn a_job_keeps_its_digest_and_prefers_the_node_that_has_it() {
    let Some((mut cluster, _registries)) = without_nodes() else { return };
    cluster.join_both("");
    cluster.operator().out("headroom lending off");
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "headroom run --queue -n early --image base cat /marker
         for node in node1 node2; do echo $node > marker; tar -cf top.tar marker; image $node base.tar top.tar; push $node; done
         push node1 library/base",
    );
    cluster.operator().out("headroom lending on");
    assert_eq!(ann.out("headroom wait early >&2; headroom logs early | tail -1"), "in the image");
    for node in ["node1", "node2"] {
        // The node's next report names the image.
        ann.out(&format!("headroom run --constraint @hostname={node} --image {node} sleep 4"));
    }
    ann.out("for node in node{1,1,2,2,1,2}; do headroom run --image $node cmp /marker /proc/sys/kernel/hostname; done");
    assert_eq!(ann.out("headroom run --image base cat /marker"), "node1");
}

#[test]
fn a_pull_is_lent_work_without_privileges_and_survives_its_task_and_its_agent() {
    needs!(Procps);
    let Some((mut cluster, _registries)) = with_one_node("") else { return };
    cluster.operator().out("echo stall > fault");
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --queue -n slow --image http://allocator:5002/library/base cat /marker");
    ann.until("headroom why slow | grep 'node1 pulls the image.* of [0-9]'");
    let puller = cluster.operator().out(&format!(
        "cd /proc/$(pgrep -P {} -f ^headroom-puller); cat status cgroup",
        cluster.daemon_pids()[0]
    ));
    for words in [
        "Uid:\t65534\t65534\t65534",
        "CapPrm:\t0000000000000000",
        "NoNewPrivs:\t1",
        "revocable/puller",
    ] {
        assert!(puller.contains(words), "{words}: {puller}");
    }
    cluster.operator().out("headroom lending off");
    ann.until("headroom inspect slow | grep 'was preempted'");
    cluster.operator().out("headroom lending on");
    ann.until("headroom why slow | grep 'node1 pulls the image'");
    assert_eq!(downloads(&cluster), "1 1");
    cluster.join(0, "");
    cluster.operator().out("echo > fault");
    let output =
        cluster.laptop.shell("ann").out("headroom wait slow >&2; headroom logs slow | tail -1");
    assert_eq!(output, "in the image");
}

#[test]
fn a_node_that_runs_no_images_fails_no_job() {
    let Some((mut cluster, _registries)) = with_one_node("image_cache_mib = 0") else { return };
    cluster.laptop.shell("ann").fails("headroom run --image base true", "no node runs images");
    cluster.join(1, "");
    // The tasks do not all fit on one node.
    cluster
        .laptop
        .shell("ann")
        .out("headroom run -n large --array 1-3 -c 40 --image base sleep 1; headroom wait large");
}
