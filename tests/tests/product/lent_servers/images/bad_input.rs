//! Broken images and registries get a clear error, and change nothing outside their task.

use super::with_one_node;

#[test]
fn no_layer_reaches_out_of_its_image() {
    let Some((cluster, _registries)) = with_one_node("image_cache_mib = 30") else { return };
    let (ann, on_node) = (cluster.laptop.shell("ann"), cluster.nodes[0].shell("ann"));
    on_node.out("mkdir outside; echo intact > outside/file");
    ann.out("echo bad > file; ln file hard; ln -s /home/ann/outside link");
    let run = |tar: &str, command: &str| {
        format!(
            "tar -cPf top.tar {tar}; image bad base.tar top.tar; push bad; headroom run --image bad {command}"
        )
    };
    ann.out("truncate -s 40M large");
    for (tar, words) in [
        (
            "--transform 's,^,../../../../../../../../home/ann/outside/,' file",
            "leads out of the image",
        ),
        ("--transform s,^file,link/file, link file", "behind a link that leads out"),
        ("--transform s,^file,/home/ann/outside/file,R file hard", "hard link that leads out"),
        ("--transform s,file,.wh..., file", "deletes no file"),
        ("large", "more than 30 MiB, the node's image_cache_mib"),
    ] {
        ann.fails(&run(tar, "true"), words);
    }
    // The agent makes mount points and files at these paths.
    ann.out("mkdir links; for name in etc tmp srv proc dev var; do ln -s /home/ann/outside links/$name; done");
    assert_eq!(ann.out(&run("-C links .", "id -un")), "ann");

    let special = run(
        "--mode 4755 file --transform s,/dev/zero,disk, /dev/zero",
        "sh -c 'stat -c %a /file; echo /dis?'",
    );
    let done = ann.run(&special);
    assert_eq!(done.out, "755\n/dis?\n", "{done:?}");
    assert!(done.err.contains("without devices (it has 1) and setuid bits (it has 1)"), "{done:?}");

    ann.fails("headroom run --image ./file true", "docker save");
    ann.fails("headroom run --image base.tar true", "has no \"manifest.json\"");
    ann.fails("headroom run --image ./oci true", "it is a directory");
    assert_eq!(on_node.out("ls -A outside; cat outside/file"), "file\nintact");
}

#[test]
fn a_registry_that_fails_is_named_with_the_cause() {
    let Some((cluster, _registries)) = with_one_node("fetch_stall_s = 3") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.fails("headroom run --image base:none true", "no such image or tag");
    ann.fails("headroom run --image allocator:5000/library/base true", "needs http://");
    ann.fails("headroom run --image allocator:5999/base true", "does not answer");
    let digest = ann.out("skopeo inspect -f '{{.Digest}}' oci:oci:base");
    let image = "--image http://allocator:5002/library/base";
    for (fault, suffix, words) in [
        ("429", "", "limits the number of pulls"),
        ("silent", "", "check that the nodes reach it"),
        ("damaged manifest", &format!("@{digest}"), &*format!("instead of {digest}")),
        ("damaged layer", "", "has the digest"),
    ] {
        cluster.operator().out(&format!("echo {fault} > fault"));
        ann.fails(&format!("headroom run {image}{suffix} true"), words);
    }
    cluster.operator().out("echo stall > fault");
    ann.out(&format!("headroom run --queue -n stalls {image} true"));
    ann.until("headroom inspect stalls | grep 'has stalled'");
    cluster.operator().out("echo > fault");
    ann.out(&format!("headroom run {image} true"));
}

#[test]
fn a_private_image_is_only_for_those_who_may_pull_it() {
    let Some((cluster, _registries)) = with_one_node("") else { return };
    let (ann, bob) = (cluster.laptop.shell("ann"), cluster.laptop.shell("bob"));
    let digest = ann.out("push base team/private; skopeo inspect -f '{{.Digest}}' oci:oci:base");
    let token = cluster.operator().out("headroom token create other --role '*' --user ann");
    bob.out(&format!("echo '{token}' > token; headroom ca > ca"));
    let as_ann =
        format!("HEADROOM_ADDRESS={} HEADROOM_CREDENTIAL=token HEADROOM_CA=ca", cluster.address());
    for image in ["team/private", "http://allocator:5001/team/private"] {
        ann.fails(&format!("headroom run --image {image} true"), "the image is private");
        ann.out(&format!("DOCKER_CONFIG=login headroom run --queue -n private --image {image} true; headroom wait private"));
        // The node has it now.
        bob.fails(&format!("headroom run --image {image}@{digest} true"), "401");
        bob.fails(&format!("{as_ann} headroom run -u ann --image {image}@{digest} true"), "401");
    }
    let shown = ann.out("headroom inspect private --json")
        + &bob.run("headroom inspect ann/private --json").out;
    assert!(shown.contains("team/private") && !shown.contains("c29tZW9u"), "{shown}");
    ann.out("sed -i s/c29tZW9u/c29tZW9v/g login/config.json");
    ann.fails("DOCKER_CONFIG=login headroom run --image team/private true", "refuses your login");
}
