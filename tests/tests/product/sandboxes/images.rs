//! An image on one machine. It is made without tools, so that this also runs on the kernels of `cargo xtask vm`.

use headroom_tests::{Cluster, Settings, can_run};
use std::process::Command;

const MAKE: &str = r#"mkdir -p base/bin base/data top/data; cp /bin/busybox base/bin
    touch base/gone base/data/old top/.wh.gone top/data/.wh..wh..opq top/data/new
    for layer in base top; do tar -cf $layer.tar -C $layer .; done
    printf '{"os": "linux", "architecture": "%s", "rootfs": {"type": "layers", "diff_ids": ["sha256:%.64s", "sha256:%.64s"]}}' \
        $(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/') "$(sha256sum base.tar)" "$(sha256sum top.tar)" > config
    echo '[{"Config": "config", "Layers": ["base.tar", "top.tar"]}]' > manifest.json
    tar -cf image.tar manifest.json config base.tar top.tar"#;

#[test]
fn guaranteed_and_lent_tasks_of_any_user_run_in_an_archive() {
    if !can_run() {
        return;
    }
    headroom_test_support::needs!(Busybox);
    let cluster = Cluster::up(&Settings::quick().agent("cpus = 64.0\nreclaim = 'off'\n"));
    let dir = cluster.workspace.path();
    assert!(Command::new("sh").args(["-ec", MAKE]).current_dir(dir).status().unwrap().success());
    let image = dir.join("image.tar").display().to_string();
    let line = "echo /data/* /gon?; busybox rm -r /data; busybox mkdir /data; echo > /data/own; echo /data/*";
    for flags in [&["-u", "root"][..], &["-u", "nobody"], &["-u", "nobody", "--revocable"]] {
        let done = cluster.headroom(
            &[&["run", "--image", &image], flags, &["busybox", "sh", "-ec", line]].concat(),
        );
        assert_eq!(done.out, "/data/new /gon?\n/data/own\n", "{done:?}");
    }
}
