#!/bin/bash
# Runs in network and mount namespaces of its own, which stand for a workstation: Docker has a container on its default
# bridge there, and a Headroom runs a task on port 5050.
set -euo pipefail
sources=$1 debian=$2 rust=$3 crates=$4
work=$(mktemp -d /var/tmp/first-run.XXXXXX)
clone="$work/my projects/headroom"
cgroup=headroom-first-run-$$
environment=(env -i "PATH=$work/rust/bin:/usr/sbin:/usr/bin:/sbin:/bin" "CARGO_HOME=$work/cargo" CARGO_NET_OFFLINE=true)
export DOCKER_HOST=unix://$work/docker.sock
passed=0

clean_up() {
    set +e
    [ ! -e "$work/state" ] || "$work/headroom" down --yes --state-dir "$work/state"
    docker rm --force web stranger &> /dev/null
    kill $(jobs -p)
    wait
    rmdir /sys/fs/cgroup/{,*/}"$cgroup-docker" 2> /dev/null
    cd /
    grep -o " $work/[^ ]*" /proc/mounts | sort -r | xargs -r umount --lazy
    grep -q " $work/" /proc/mounts || rm -rf "$work"
}
trap clean_up EXIT

pass() {
    echo "first-run: $* ($SECONDS s)"
    passed=$((passed + 1))
    SECONDS=0
}

eventually() {
    for _ in $(seq 600); do
        if "$@" &> /dev/null; then return; fi
        sleep 0.2
    done
    "$@"
}

# The command has to succeed, and its last line has to match.
ends_with() {
    if "${@:2}" < /dev/null &> "$work/log" && tail -1 "$work/log" | grep -q "$1"; then
        grep '^ *Finished' "$work/log" || true
        pass "$(tail -1 "$work/log")"
    else
        grep -v -e '\.\.\. ok$' -e '^skipped' "$work/log" | tail -500
        return 1
    fi
}

machine() {
    ip -brief address
    ip route
    tc qdisc
    iptables-save | sed '/^#/d; s/\[.*//'
    # Counters cannot be written, except for these.
    find /proc/sys -type f -perm -600 ! -name ns_last_pid ! -name stat_refresh -exec grep -s '' {} + || true
    cat /proc/mounts
    losetup
    findmnt -lno TARGET -t cgroup,cgroup2 | xargs -I{} find {} -maxdepth 1 -type d | sort
    pgrep -af "^$clone/" || true
    ls -d /tmp/headroom-test-* 2> /dev/null || true
    docker inspect -f '{{.State.StartedAt}} {{.State.Status}}' web
    "$work/headroom" exec neighbour -- cat started
}

is_unchanged() { diff "$work/before" <(machine); }
has_tasks() { find /sys/fs/cgroup -maxdepth 4 -type d -path '*/headroom-test-*/guaranteed/*' | grep .; }

chmod 755 "$work"
git clone --quiet --no-hardlinks "$sources" "$clone"
cp -r "$rust" "$work/rust"
cp -r "$crates" "$work/cargo"
cd "$clone"
ip link set lo up
for dir in /etc/docker /etc/headroom /run/containerd /run/docker; do
    [ ! -d $dir ] || mount -t tmpfs none $dir
done
dockerd --host "$DOCKER_HOST" --data-root "$work/docker" --exec-root "$work/exec" --pidfile "$work/pid" \
    --storage-driver vfs --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent "/$cgroup-docker" &> "$work/docker.log" &
eventually docker info || { tail "$work/docker.log"; exit 1; }
tar -C "$debian" -c . | docker import - debian > /dev/null
docker run --detach --name web debian sleep infinity > /dev/null

echo "in a container with only Debian, Rust and a C compiler:"
in_container=(docker run --rm --name stranger --volume "$work:$work" --workdir "$clone" debian "${environment[@]}")
ends_with '^3 real tasks.*only simulated.*CAP_SYS_ADMIN' "${in_container[@]}" cargo xtask demo
ends_with 'tests passed' "${in_container[@]}" cargo xtask test

cp target/debug/headroom "$work"
"$work/headroom" up --state-dir "$work/state" --cgroup-parent "$cgroup" &> "$work/up.log" &
eventually "$work/headroom" run --detach --name neighbour --cpus 0.1 -- sh -c 'date > started; exec sleep infinity'
eventually "$work/headroom" exec neighbour -- grep . started
machine > "$work/before"

echo "as root:"
ends_with '^The batch job got' "${environment[@]}" cargo xtask demo
ends_with 'tests passed' "${environment[@]}" cargo xtask test
eventually is_unchanged
pass "the machine is as before"

# As on a terminal, each command gets a process group, and does not ignore SIGINT.
set -m
for signal in INT KILL; do
    for command in demo 'test --filter docker'; do
        "${environment[@]}" cargo xtask $command < /dev/null &> "$work/log" &
        eventually has_tasks
        kill -$signal -- -$!
        wait $! || true
        eventually is_unchanged
        pass "SIG$signal leaves nothing of cargo xtask $command"
    done
done

ip link delete docker0
if is_unchanged > /dev/null; then
    echo "the comparison has missed a deleted bridge"
    exit 1
fi
echo "$passed tests passed, 0 were skipped"
