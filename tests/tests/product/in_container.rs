//! Headroom in a container with Docker's default rights says what works there.

use headroom_tests::{Docker, IMAGE, can_run, program};

const SCRIPT: &str = "
    echo root:x:0:0::/:/bin/sh > /etc/passwd
    /headroom doctor
    /headroom up --lend-only; echo lend-only exits with $?
    /headroom up &
    until /headroom status | busybox grep 'has no cgroups'; do sleep 0.2; done 2> /dev/null
    /headroom run -c 0.5 echo it ran
    /headroom run --queue --revocable -c 0.1 true
    /headroom down --yes";

#[test]
fn nothing_promises_lending_and_the_limits_are_respected() {
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let binary = format!("--volume={}:/headroom:ro", program("headroom").get_program().display());
    let libraries = ["/lib", "/lib64", "/usr/lib", "/usr/lib64"]
        .into_iter()
        .filter(|dir| std::path::Path::new(dir).exists());
    let libraries = Vec::from_iter(libraries.map(|dir| format!("--volume={dir}:{dir}:ro")));
    let script = format!("exec 2>&1; {SCRIPT}");
    let mut line = vec!["run", "--rm", "--memory=800m", "--cpus=1", &binary];
    line.extend(libraries.iter().map(String::as_str).chain([IMAGE, "sh", "-c", &script]));
    let said = docker.run(&line);
    for words in [
        "lacks  control groups",
        "lacks  eBPF",
        "lacks  idle class",
        "--privileged",
        "lends nothing",
        "lend-only exits with 1",
        "offering 1 CPUs, 400 MiB",
        "it ran",
        "can never start",
        "deleted its data",
    ] {
        assert!(said.contains(words), "{words:?} is not in\n{said}");
    }
    assert!(!said.contains("can be lent"), "{said}");
}
