# What the steps of the guests' scripts are written with.
CGROUPS=/sys/fs/cgroup
# The emulated machine is about twenty times slower than its host.
TIMEOUT_S=360

says() { [[ $("${@:2}" 2>&1) == *$1* ]]; }
not() { ! "$@"; }
step() { echo "[$(cut -d . -f 1 /proc/uptime) s] $*"; }

fail() {
    echo "FAILED: $*"
    timeout 30 headroom --color never ps -a || true
    systemd-cgls --no-pager --xattr=no | grep -v -e '─[0-9]* \[' | cut -c 1-160 || true
    journalctl --no-pager -n 60 -o cat -u headroom-agent -u headroom-allocator -u docker | cut -c 1-400
    ((BASH_SUBSHELL)) || echo 'result: failed'
    exit 1
}

# The command line, for an ordinary user.
h() { runuser -u alice -- timeout "$TIMEOUT_S" headroom --color never "$@" < /dev/null; }

equal() { [[ $1 == "$2" ]] || fail "line ${BASH_LINENO[0]}: '$1' is not '$2'"; }
contains() { [[ $1 == *"$2"* ]] || fail "line ${BASH_LINENO[0]}: '$2' is not in: $1"; }

eventually() {
    local deadline=$((SECONDS + TIMEOUT_S))
    until "$@" > /dev/null 2>&1; do
        ((SECONDS < deadline)) || fail "line ${BASH_LINENO[0]}: never true: $*"
        sleep 2
    done
}

is_connected() { h status --json | grep -q '"hostname":"server","connected":true'; }
is_measured() { h ps --json | grep -Eq "\"task_id\":\"$1\"[^}]*}[^}]*\"memory_mib\":(0\.0*)?[1-9]"; }
is_stored() { h inspect "$1" | grep 'kept until .* in the store'; }
has_no_uploaders() { [[ -z $(find "$CGROUPS" -name '*upload*') ]]; }
# With `$(< FILE)`, bash 5.2 exits if the file is missing, even in a condition.
has() { [[ $(cat "$1") == "$2" ]]; }
ends_with() { [[ $(tail -n 4 "$1" | xargs) == "$2" ]]; }

# Each long-running task of the test is `sleep N`, with a number of its own.
pid_of() { pgrep -x -f "sleep $1"; }
is_gone() { ! pid_of "$1"; }
was_replaced() { pid_of "$1" | grep -vx "$2"; }
cgroup_of() { echo "$CGROUPS$(cut -d : -f 3 "/proc/$(pid_of "$1")/cgroup")"; }
slice_of() { dirname "$(cgroup_of "$1")"; }
limits_in() { (cd "$1" && cat memory.max cpu.max cpu.weight pids.max | xargs); }
task_slices() { systemctl list-units --plain --no-legend 'headroom*-*_*.slice' | grep -vc keep.controllers; }
has_task_slices() { [[ $(task_slices) == "$1" ]]; }
user_of() { ps -o user:32= -p "$(systemctl show --value -p MainPID "$1")"; }
install() { dpkg -i "$1" > /tmp/dpkg.log 2>&1 || fail "$(cat /tmp/dpkg.log)"; }

# Debian's Docker gives up after three starts in a minute.
restart_docker() {
    systemctl reset-failed docker docker.socket
    systemctl restart docker
}

import_busybox() {
    mkdir -p /tmp/image/bin
    cp /bin/busybox /tmp/image/bin
    chroot /tmp/image /bin/busybox --install -s /bin
    tar c -C /tmp/image . | docker import - busybox:latest > /dev/null
}

# Writes /tmp/image.tar as `docker save` would, with busybox as its only layer.
save_busybox() (
    mkdir -p /tmp/save/root/bin
    cd /tmp/save
    cp /bin/busybox root/bin
    echo 'in the image' > root/marker
    tar -cf layer.tar -C root .
    printf '{"architecture": "%s", "os": "linux", "rootfs": {"type": "layers", "diff_ids": ["sha256:%.64s"]}}' \
        "$(dpkg --print-architecture)" "$(sha256sum layer.tar)" > config
    echo '[{"Config": "config", "Layers": ["layer.tar"]}]' > manifest.json
    tar -cf /tmp/image.tar manifest.json config layer.tar
)

run_image() {
    step 'a lent task runs in an image without Docker'
    save_busybox
    equal "$(h run --revocable -c 0.1 -m 32MiB --image /tmp/image.tar -- /bin/busybox cat /marker)" 'in the image'
}
