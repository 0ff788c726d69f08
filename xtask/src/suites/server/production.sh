# Runs as root in the production guest, and checks what the guard does. The emulator is too slow to show latencies.
# Each check starts with an agent that has learned nothing. The last line is the result.
set -Eeu
source ./helpers.sh
TIMEOUT_S=120
LENT=$CGROUPS/headroom_revocable.slice

service() { systemd-run --quiet --collect --unit "owner-$1" "${@:2}"; }
lend() { h run -d --revocable -c 0.1 --name "$@" > /dev/null; }
always() { for _ in $(seq "$1"); do "${@:2}" || fail "line ${BASH_LINENO[0]}: no longer true: ${*:2}"; sleep 0.5; done; }
value() { awk -v key="$1" '$1 == key { print $2 }' "$2"; }
refaults() { value workingset_refault_file "$CGROUPS/system.slice/owner-$1.service/memory.stat"; }
restart_agent() { systemctl restart headroom-agent; eventually says 'An agent runs here' h doctor; eventually is_connected; }
configure() { printf '%s\n' "$@" | cat agent.toml - > /etc/headroom/agent.toml; restart_agent; }
# Has the kernel refuse writes to a file.
block_writes() { mount --bind -o ro "$1" "$1"; }

# Shell lines: hold so many MiB, which grow by 10 at a time; read a file every 3 s; commit to a file.
holding() { echo "exec perl -e 'vec(\$a[\$_], (10 << 20) - 1, 8) = 1, select(undef, undef, undef, 0.05) for 1 .. $1 / 10; sleep ${2:-900}'"; }
rereading() { echo "while busybox cat $1 > /dev/null; do echo >> /run/passes; sleep 3; done"; }
committing() { echo "exec perl -MIO::Handle -e 'open F, \">$1\"; while (1) { sysseek F, 0, 0; syswrite F, 1; F->sync; select undef, undef, undef, 0.01 }'"; }
has_passes() { (($(wc -l < /run/passes) >= $1)); }
passes() { : > /run/passes; eventually has_passes "$1"; }
BUSY='while sleep 0.05; do :; done'

prepare() {
    step 'swap and data on LVM over multipath NVMe, a second disk, NFS homes, and no Docker'
    systemctl --quiet mask --now docker.socket docker containerd
    systemctl daemon-reload
    DATA=$(realpath /dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_data)
    SCRATCH=$(realpath /dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_scratch)
    equal "$(ls -d /sys/block/nvme*c*n1 | wc -l) $(< /sys/devices/system/node/has_memory)" '2 0-1'
    (($(< /sys/kernel/mm/lru_gen/enabled) & 1))
    { vgcreate vg "$DATA"; lvcreate -n swap -L 1G vg; lvcreate -n data -l 100%FREE vg; mkswap /dev/vg/swap; } > /dev/null
    swapon /dev/vg/swap
    mkfs.ext4 -q /dev/vg/data
    mkfs.xfs -q "$SCRATCH"
    mount --mkdir /dev/vg/data /data
    mount --mkdir "$SCRATCH" /scratch
    mkdir /data/lent
    chmod 1777 /data /data/lent /scratch
    useradd --create-home --groups docker alice
    mv /home /data/home
    exportfs -o rw,root_squash,no_subtree_check 127.0.0.1:/data/home
    mount --mkdir -t nfs -o vers=3,nolock 127.0.0.1:/data/home /home
    install new.deb
    # The emulator is too busy to have idle CPUs.
    printf 'lend_only = true\ncpus = 16\nwritable_paths = ["/scratch", "/data/lent"]\n' > agent.toml
    systemctl start headroom-allocator
}

doctor_reports_the_running_agent() {
    service web sh -c "sleep 5; $BUSY"
    # Docker ran at boot. Without it, services share one cgroup of the cpu controller.
    echo -cpu > "$CGROUPS/system.slice/cgroup.subtree_control"
    sleep 15
    eventually says 'cpu guard: covers *owner-web' headroom why server
    not grep -qw cpu "$CGROUPS/system.slice/cgroup.subtree_control"
    not says headroom-agent headroom owners
    eventually says 'ok     free cores: covers' h doctor
    not says 'headroom up' h doctor
    not says 'periodic trim' h doctor --state-dir /data/agent
    mount -o remount,discard /data
    says 'lacks  periodic trim' h doctor --state-dir /data/agent
    mount -o remount,nodiscard /data
    equal "$(cd /tmp; h run --here --revocable -c 0.1 -m 32MiB -- sh -c 'nice > /home/alice/nice'; cat /data/home/alice/nice)" 19
}

swap_is_bounded_and_counted() {
    not h run --revocable --name leak -c 0.1 -m 32MiB -- sh -c "$(holding 100 1)"
    says 'memory limit' h why leak
    equal "$(< "$LENT/memory.swap.peak")" 0
    configure 'lent_swap_mib = 200'
    lend swapping -m 64MiB -- sh -c "$(holding 100)"
    eventually says '"memory_mib":10[0-9].' h ps --json
    not h run --revocable --name large -c 0.1 -m 64MiB -- sh -c "$(holding 200 1)"
    says '12[0-9]* MiB at its peak' h why large
}

disk_limits_hold_below_the_operators() {
    local number
    number=$(< "/sys/block/${DATA#/dev/}/dev")
    limited() { says "$number rbps=[0-9]* wbps=$1 riops=[0-9]" cat "$LENT/io.max"; }
    ceiling() { systemctl set-property --runtime headroom_revocable.slice "IOWriteBandwidthMax=$DATA $1"; }
    ceiling 5M
    service db sh -c "$(committing /data/log)"
    lend direct -m 32MiB -- sh -c 'while dd if=/dev/zero of=/data/lent/big bs=64k count=500 oflag=direct; do :; done'
    eventually limited 5000000
    eventually says "on disk ${DATA#/dev/}" h lending
    ceiling 6M
    eventually limited 6000000

    step '  a writer on the other disk is never frozen'
    lend other -m 300MiB -- sh -c 'sleep 9001 & while dd if=/dev/zero of=/scratch/big bs=1M count=200 conv=fsync; do :; done'
    eventually pid_of 9001
    sleep 5
    always 40 has "$(cgroup_of 9001)/cgroup.freeze" 0
    h kill other
    # Its dirty pages stay below the bound, so the agent never finds out which disk they are for.
    lend slow -m 32MiB -- sh -c 'sleep 9002 & while dd if=/dev/zero of=/scratch/big bs=1M count=3; do sleep 3; sync /scratch/big; sleep 3; done'
    eventually pid_of 9002
    always 40 has "$(cgroup_of 9002)/cgroup.freeze" 0
    h kill slow

    step '  the limit holds while the owner pauses, without an agent, and with the next one'
    systemctl freeze owner-db
    always 40 limited 6000000
    systemctl stop headroom-agent
    always 4 limited 6000000
    restart_agent
    always 10 limited 6000000

    step "  a refused write is reported, and the operator's limit returns when the owner is gone"
    block_writes "$LENT/io.max"
    systemctl thaw owner-db
    systemctl stop owner-db
    eventually says 'lacks  disk limits: *Read-only' h doctor
    umount "$LENT/io.max"
    eventually has "$LENT/io.max" "$number rbps=max wbps=6000000 riops=max wiops=max"
    eventually says 'ok     disk limits' h doctor
    systemctl set-property --runtime headroom_revocable.slice IOWriteBandwidthMax=
}

hot_cache_is_not_lent() {
    local round before percent
    truncate -s 1900M /data/hot
    service files sh -c "$(rereading /data/hot)"
    passes 5
    # It asks for little and takes much, or it would not start.
    for round in 1 2; do
        before=$(refaults files)
        lend "hog$round" -m 64MiB --limit-memory 1100MiB -- sh -c "$(holding 1040)"
        eventually says 'files that they use often' h why "hog$round"
        passes 2
        percent=$((($(refaults files) - before) * 100 / (1900 * 256)))
        step "  round $round: $(($(refaults files) - before)) pages were refaulted, $percent %"
        ((percent <= (round == 1 ? 10 : 0)))
    done
    systemctl freeze owner-files
    restart_agent
    sleep 10
    TIMEOUT_S=20 says 'no node can lend*other processes use' h run --revocable -c 0.1 -m 1100MiB -- true
    systemctl thaw owner-files
}

each_numa_node_is_judged() {
    # set_mempolicy(MPOL_BIND, node 0). An affinity would not outlast a cut of the lent cores.
    local on_node_0='$nodes = pack "Q", 1; syscall(238, 2, $nodes, 64) == 0 or die; exec @ARGV'
    lend bound -m 900MiB -- perl -e "$on_node_0" sh -c "$(holding 800)"
    eventually says '"memory_mib":80[0-9].' h ps --json
    truncate -s 800M /data/hot
    service bound -p AllowedMemoryNodes=0 sh -c "$(rereading /data/hot)"
    eventually says 'memory of NUMA node 0' h why bound
}

enough_tasks_are_killed_at_once() {
    lent_work_holds_mib() { (($(< "$LENT/memory.current") >> 20 >= $1)); }
    # The hot cache has thresholds of its own, which would change the number.
    configure 'protection = "cpu-only"'
    swapoff /dev/vg/swap
    h run -d --revocable --name small --array 1-20 -c 0.1 -m 32MiB -- sh -c "$(holding 10)"
    TIMEOUT_S=300 eventually lent_work_holds_mib 205
    # Huge pages make the cost of an allocation uncertain, so the owner watches what is left.
    cat > /run/large.pl << 'END'
sub available_kib { open my $file, '<', '/proc/meminfo'; /^MemAvailable: +(\d+)/ and return $1 while <$file> }
vec($held[@held], (4 << 20) - 1, 8) = 1 while available_kib() > $ARGV[0];
sleep 900;
END
    service large perl /run/large.pl $(($(value MemTotal: /proc/meminfo) * 6 / 100))
    eventually has "$LENT/cgroup.freeze" 1
    eventually has "$LENT/cgroup.freeze" 0
    # Killed tasks give up their memory at once, but the emulator lets them exit only later.
    local left_mib=$(($(< "$LENT/memory.current") >> 20))
    step "  the tasks that are left hold $left_mib MiB"
    systemctl stop owner-large
    swapon /dev/vg/swap
    h kill small
    # About 11 of the 20 tasks must go to bring 6 % of the memory up to 10 %.
    ((left_mib >= 60))
}

cgroups_of_exited_tasks_are_freed() {
    for _ in $(seq 16); do h run --revocable -c 0.1 -m 32MiB -- sh -c 'echo > file'; done
    has_few_dying() { (($(value nr_dying_descendants "$LENT/cgroup.stat") < 5)); }
    not has_few_dying
    eventually has_few_dying
}

slots_for_asynchronous_io_come_back() {
    lend aio -m 32MiB -- perl -e '$context = "\0" x 8; syscall(206, 65000, $context) == 0 or die; sleep 900'
    eventually says 'asynchronous I/O*killed at once' h why aio
}

cpus_stay_within_their_bounds() {
    # Not cpuset.cpus.effective, which vanishes when systemd switches the controller off.
    runs_on() { [[ $(value Cpus_allowed_list: "/proc/$(pid_of 9003)/status") == "$1" ]]; }
    configure 'lent_max_cpus = 0.5'
    lend pinned -m 32MiB -- sleep 9003
    systemctl daemon-reload
    eventually has "$LENT/cpu.max" '50000 100000'
    service exclusive -p AllowedCPUs=0 sleep 900
    eventually runs_on 1

    step '  the only lent CPU goes and returns'
    echo 0 > /sys/devices/system/cpu/cpu1/online
    eventually not says 'limited to 1 CPU' h lending
    echo 1 > /sys/devices/system/cpu/cpu1/online
    eventually says 'limited to 1 CPU, to protect owner-exclusive' headroom lending
    systemctl stop owner-exclusive
    eventually runs_on 0-1

    step '  a ceiling that the kernel refuses stops lending'
    block_writes "$LENT/cpu.max"
    configure 'lent_max_cpus = 0.3'
    eventually says 'lent_max_cpus is not enforced*lends nothing now' h doctor
    umount "$LENT/cpu.max"
    configure
    eventually has "$LENT/cpu.max" 'max 100000'
}

containers_are_bounded_too() {
    echo '{"data-root": "/scratch/docker"}' > /etc/docker/daemon.json
    systemctl --quiet unmask docker.socket docker containerd
    systemctl start docker
    import_busybox
    # The agent has to find this disk by itself.
    sed -i 's|"/scratch", ||' /etc/headroom/agent.toml
    restart_agent
    lend filler -m 64MiB --docker busybox -- sh -c 'sleep 9004; fallocate -l 3850M /file; sleep 900'
    eventually pid_of 9004
    systemctl daemon-reload
    equal "$(< "$(slice_of 9004)/memory.swap.max")" 0
    eventually says 19 ps -o ni= -p "$(pid_of 9004)"
    kill "$(pid_of 9004)"
    eventually says "disk at /scratch/docker" h why filler
    systemctl stop docker.socket docker
}

a_disk_can_vanish() {
    service db sh -c "$(committing /scratch/log)"
    lend idle -m 32MiB -- sleep 9005
    eventually says "on disk ${SCRATCH#/dev/}" h lending
    systemctl freeze owner-db
    echo 1 > "/sys/block/${SCRATCH#/dev/}/device/device/remove"
    eventually not says "on disk ${SCRATCH#/dev/}" h lending
    eventually says 'ok     disk limits' h doctor
    umount --lazy /scratch
}

# The checks of what a job shares with its owner.
STRICT='isolation = "strict"'
isolated() { h run -c 0.1 -m 128MiB "$@"; }
# A Python program that takes all it can get of something, and reports how much that was.
hoarding() { printf 'import os, socket, time\nheld = []\ntry:\n while True: held.append(%s)\nexcept OSError: print("got", len(held), flush=True)\ntime.sleep(900)' "$1"; }

ports_stay_the_owners() {
    serve() { service "$1" -p Restart=always -p StartLimitIntervalSec=0 busybox httpd -f -p "$2" -h /etc; }
    answers() { says server busybox wget -qO- "http://127.0.0.1:$1/hostname"; }
    configure "$STRICT"
    says 'ok     port guard' headroom doctor
    serve web 8080
    eventually answers 8080
    lend retrying -m 32MiB -- sh -c 'until busybox httpd -f -p 8080; do sleep 0.1; done'
    eventually says 'already in use' h logs retrying
    for _ in 1 2 3 4 5; do
        systemctl stop owner-web
        sleep 2
        serve web 8080
        eventually answers 8080
    done

    step '  an owner gets a port that a job has'
    lend first -m 32MiB -- busybox httpd -f -p 8081
    eventually says :8081 busybox netstat -ltn
    serve late 8081
    eventually answers 8081
    eventually says 'owner needs port 8081' h why first

    step '  a job that leaks sockets leaves ephemeral ports'
    # Its socket would count too.
    h kill --grace 0s retrying
    lend sockets -m 128MiB -- bash -c 'ulimit -n hard; exec python3 -c "$0"' \
        "$(hoarding 'socket.socket(type=socket.SOCK_DGRAM)); held[-1].bind(("", 0)')"
    TIMEOUT_S=300 eventually says got h logs sockets
    equal "$(h logs sockets)" 'got 14116'
    python3 -c 'import socket; socket.socket(type=socket.SOCK_DGRAM).connect(("127.0.0.1", 53))'
}

huge_pages_terminals_and_the_crash_handler_stay_the_owners() {
    local map='import mmap; mmap.mmap(-1, 20 << 20, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | 0x40000)'
    sysctl -q vm.nr_hugepages=10
    says 'not permitted' isolated -- python3 -c "$map"
    python3 -c "$map"

    lend terminals -m 64MiB -- python3 -c "$(hoarding 'os.openpty()')"
    eventually says 'got 25[56]' h logs terminals
    python3 -c 'import os; os.openpty()'

    sysctl -q kernel.core_pattern='|/usr/bin/touch /run/crashed'
    not isolated -- sh -c 'kill -ABRT $$'
    sleep 3
    [[ ! -e /run/crashed ]]

    step '  settings give them to jobs'
    configure 'lent_huge_pages = true' 'lent_core_dumps = true'
    isolated -- python3 -c "$map"
    not isolated -- sh -c 'kill -ABRT $$'
    eventually test -e /run/crashed
    sysctl -q vm.nr_hugepages=0 kernel.core_pattern=core
}

processes_and_disk_space_stay_the_owners() {
    configure 'lent_pids_limit = 50'
    lend forks -m 64MiB -- python3 -c "$(hoarding 'os.fork() or time.sleep(900)')"
    eventually says 'got 4[0-9]' h logs forks
    sh -c true
    h kill --grace 0s forks

    local free_mib
    free_mib=$(df -m --output=avail /var/lib/headroom | tail -n 1)
    configure 'lent_disk_floor_mib = 300'
    fallocate -l $((free_mib - 500))M /var/lib/backup
    h run -d --revocable --name scratch --array 1-8%1 -c 0.1 -m 32MiB -- fallocate -l 90M file
    h wait scratch
    fallocate -l 250M /var/lib/more
    rm /var/lib/backup /var/lib/more
}

a_strict_node_shows_only_system_files() {
    configure 'readable_paths = ["/data", "/etc/shop.conf"]'
    says 'hidden files' headroom doctor
    service socket python3 -c 'import os, socket, time; os.umask(0); it = socket.socket(socket.AF_UNIX); it.bind("/data/db.sock"); it.listen(); time.sleep(900)'
    eventually says 'tasks can reach*/data/db.sock' headroom doctor
    echo secret | tee /etc/shop.conf /data/.env > /dev/null
    isolated -- cat /etc/shop.conf /data/.env
    lend older -m 32MiB -- sleep 9006
    eventually pid_of 9006

    step '  a reload closes it'
    sed -i "s|^readable_paths.*|$STRICT|" /etc/headroom/agent.toml
    systemctl reload headroom-agent
    eventually is_gone 9006
    eventually is_connected
    not says /data/db.sock headroom doctor
    equal "$(isolated -- sh -c 'ls -A /data/.env /var/lib/dpkg /etc/shop.conf /dev/kmsg 2> /dev/null | grep -v :; python3 -c "print(1)"')" 1
}

the_owner_pauses_and_purges() {
    lend paused -m 32MiB -- sleep 9007
    eventually pid_of 9007
    systemctl stop headroom-allocator
    says 'paused *lent*alice*sleep 9007' headroom ps --local
    says 'only root' h ps --local
    headroom lending pause --for 1h
    has "$LENT/cgroup.freeze" 1
    dpkg --purge headroom
    is_gone 9007
    equal "$(find "$CGROUPS" -maxdepth 1 -name 'headroom*'; systemctl list-units --plain --no-legend --state=active 'headroom*')" ''
    equal "$(ls -d /var/lib/headroom /var/tmp/.headroom* 2> /dev/null)" ''
}

reset() {
    systemctl thaw 'owner-*' 2> /dev/null || true
    systemctl stop 'owner-*'
    for name in $(h ps --json 2>&1 | grep -o '"task_id":"[^"]*' | cut -d '"' -f 4); do
        h kill --grace 0s "$name" > /dev/null || true
    done
    systemctl stop headroom-agent
    rm -f /var/lib/headroom/agent/guard.json /data/hot /data/lent/big /scratch/big
    configure
}

# Each check is a subshell, so that the others run after a failure.
trap '((BASH_SUBSHELL > 1)) || fail "line $LINENO: $BASH_COMMAND"' ERR
prepare
result=passed
for check in doctor_reports_the_running_agent swap_is_bounded_and_counted disk_limits_hold_below_the_operators \
    hot_cache_is_not_lent each_numa_node_is_judged enough_tasks_are_killed_at_once cgroups_of_exited_tasks_are_freed \
    slots_for_asynchronous_io_come_back cpus_stay_within_their_bounds containers_are_bounded_too ports_stay_the_owners \
    huge_pages_terminals_and_the_crash_handler_stay_the_owners processes_and_disk_space_stay_the_owners \
    a_strict_node_shows_only_system_files a_disk_can_vanish the_owner_pauses_and_purges; do
    step "${check//_/ }"
    (reset; "$check") &
    wait $! || { echo "FAILED: $check"; result=failed; }
done
echo "result: $result"
