//! A node with `isolation = "strict"`.

use headroom_test_support::needs;

use super::with_one_node;

#[test]
fn tasks_see_only_system_directories_and_what_is_listed() {
    needs!(Python);
    let files = "mkdir shop data; echo secret > shop/.env; echo listed > data/set; mount -t tmpfs none /var/lib; echo secret > /var/lib/db";
    let settings =
        "isolation = 'strict'\nreadable_paths = ['/srv/data']\nwritable_paths = ['/home/ann']";
    let Some(cluster) = with_one_node(files, settings) else { return };
    let ann = cluster.laptop.shell("ann");
    let seen = "for f in /srv/shop/.env /var/lib/db /etc/fstab /etc/apt /dev/kmsg /srv/data/set /etc/passwd /dev/null; do [ ! -e $f ] || echo $f; done";
    assert_eq!(
        ann.out(&format!("headroom run sh -c '{seen}' | xargs")),
        "/srv/data/set /etc/passwd /dev/null"
    );
    ann.fails("headroom run cat /srv/shop/.env", "/srv is hidden");
    ann.fails("headroom run touch /srv/data/new", "Read-only");
    let python = "import getpass, os, socket, ssl; os.openpty(); ssl.create_default_context(); print(socket.gethostbyname(\"localhost\"), open(\"/srv/data/set\").read())";
    assert_eq!(ann.out(&format!("headroom run python3 -c '{python}'")), "127.0.0.1 listed");
    ann.out("headroom run -n few --array 1-30%1 bash -c 'cat <(id -un) > /dev/stdout'; headroom wait few");
    ann.out("headroom run -d -n shell sleep 600; headroom exec -t shell tty | grep /dev/pts/0");
    cluster.login.shell("ann").out("sbatch --wait -o out --wrap 'srun id -un'; grep -x ann out");
    cluster.login.shell("ann").out("script -qec 'salloc tty' /dev/null | grep /dev/pts/");
    cluster.login.shell("bob").fails("srun true", "hides it");
    cluster
        .operator()
        .out("headroom run --queue -n as-root true; headroom why as-root | grep 'as root'");
    cluster.nodes[0].shell("root").out(
        "headroom doctor --agent-config agent.toml --state-dir state | grep 'closed to tasks: root'",
    );
}
