# Runs as root in the guest, once at each boot. Its last line is the result.
set -Eeu
source ./helpers.sh
# A subshell passes its status on.
trap '((BASH_SUBSHELL)) || fail "line $LINENO: $BASH_COMMAND"' ERR
SMALL=(-c 0.1 -m 32MiB)
LIMITS='33554432 50000 100000 10 32768'
PROJECT=/home/alice/notes

prepare() {
    step 'Docker is as Debian installs it'
    equal "$(docker info --format '{{.CgroupDriver}} {{.CgroupVersion}}')" 'systemd 2'
    useradd --create-home --groups docker alice
    mkdir -p "$PROJECT"
    import_busybox
    cp compose.yaml "$PROJECT"
}

upgrade_from_earlier_release() {
    step 'the earlier package runs a task and a lent task'
    install earlier.deb
    # The emulator is too busy to have idle CPUs, and ten minutes are long to wait for a forecast.
    printf 'cpus = 16\nforecast_young_s = 5\n' >> /etc/headroom/agent.toml
    systemctl enable --quiet --now headroom-allocator headroom-agent
    eventually is_connected
    h run -d --name earlier -c 8 -m 32MiB -- sleep 9001
    h run -d --name earlier-lent --revocable "${SMALL[@]}" -- sleep 9002
    local before
    before=$(pid_of '900[12]')

    step 'the upgrade adopts them'
    install new.deb
    contains "$(< /etc/headroom/agent.toml)" 'cpus = 16'
    eventually is_connected
    equal "$(user_of headroom-allocator)" headroom-allocator
    equal "$(find /var/lib/headroom/allocator ! -user headroom-allocator)" ''
    eventually is_measured earlier
    eventually is_measured earlier-lent
    equal "$(pid_of '900[12]')" "$before"
    local cgroup
    cgroup=$(cgroup_of 9002)
    h kill earlier-lent
    eventually test ! -e "$cgroup"
}

run_tasks() {
    step 'a task, a container and a lent container'
    # Debian 12 has Linux 6.1.
    equal "$(h doctor | grep lacks | grep -v rights)" 'lacks  network metrics: since Linux 6.3'
    equal "$(h run "${SMALL[@]}" -- id -un)" alice
    equal "$(h run "${SMALL[@]}" --docker busybox -- echo hello)" hello
    h run -d --name process "${SMALL[@]}" --limit-cpus 0.5 -- sleep 9003
    h run -d --restart --name container "${SMALL[@]}" --limit-cpus 0.5 --docker busybox -- sleep 9004
    h run -d --restart --name lent --revocable "${SMALL[@]}" --docker busybox -- sleep 9005
    eventually pid_of 9004
    eventually pid_of 9005
    eventually is_measured container
    eventually is_measured lent
    check_limits

    step 'a container that exceeds its memory is killed'
    local code=0
    h run "${SMALL[@]}" --docker busybox -- tail /dev/zero 2> /tmp/error || code=$?
    equal "$code" 137
    contains "$(< /tmp/error)" memory

    step 'tasks of root are no operators'
    for class in '' --revocable; do
        if headroom run $class "${SMALL[@]}" -- headroom role set x --weight 2 > /tmp/error 2>&1; then
            fail "a task changed a role ($class)"
        fi
        contains "$(< /tmp/error)" task
    done

    step 'a Compose project with a volume'
    (cd "$PROJECT" && h job run)
    eventually pid_of 9006
    cat "/proc/$(pid_of 9006)/root/data/note" > note
    eventually has_task_slices 3
}

store_files() {
    step 'checkpoints and results of a task, a lent task and a container reach the store'
    local count='cd $MESOS_SANDBOX; echo $HEADROOM_ATTEMPT >> state/n; [ $HEADROOM_ATTEMPT = 2 ] || exit 85; cp state/n r'
    local job=(--queue "${SMALL[@]}" --checkpoint state --output r -- sh -c "$count")
    h run --name saved "${job[@]}"
    h run --name saved-lent --revocable "${job[@]}"
    h run --name saved-container --docker busybox "${job[@]}"
    for name in saved saved-lent saved-container; do
        h wait "$name"
        eventually is_stored "$name"
        (cd /home/alice && h job fetch "$name")
        equal "$(xargs < "/home/alice/$name/r")" '1 2'
    done
    eventually has_no_uploaders
}

redeploy() {
    step 'a redeploy fails no request'
    local answers=$PROJECT/out/answers
    cp redeploy.yaml "$PROJECT"
    VERSION=one h job run "$PROJECT/redeploy.yaml"
    eventually grep -q one "$answers"
    VERSION=two h job run "$PROJECT/redeploy.yaml"
    eventually ends_with "$answers" 'two two two two'
    equal "$(uniq "$answers" | xargs)" 'one two'
    h job stop redeploy
}

check_limits() {
    contains "$(cgroup_of 9004)" /headroom.slice/headroom-guaranteed.slice/
    equal "$(limits_in "$(slice_of 9004)")" "$LIMITS"
    eventually has "$(slice_of 9004)/memory.oom.group" 1
    equal "$(dirname "$(slice_of 9005)")" "$CGROUPS/headroom_revocable.slice"
    equal "$(< "$CGROUPS/headroom_revocable.slice/cpu.idle")" 1
    equal "$(< "$(slice_of 9005)/memory.max")" 33554432
    if pid_of 9003 > /dev/null; then
        equal "$(limits_in "$(cgroup_of 9003)")" "$LIMITS"
    fi
}

check_services() {
    for number in 9004 9005 9006; do eventually pid_of "$number"; done
    equal "$(< "/proc/$(pid_of 9006)/root/data/note")" "$(< note)"
    check_limits
}

reload_and_upgrade() {
    local before weight
    before=$(pid_of '900[13456]')
    weight=$(< "$CGROUPS/headroom.slice/cpu.weight")
    step 'daemon-reload changes no limit'
    systemctl daemon-reload
    check_limits
    equal "$(< "$CGROUPS/headroom.slice/cpu.weight")" "$weight"
    equal "$(systemctl is-active headroom-supervisors.scope)" active

    step 'a package upgrade leaves containers alone'
    install new.deb
    eventually is_connected
    eventually is_measured container
    systemctl daemon-reload
    check_limits
    equal "$(pid_of '900[13456]')" "$before"
}

lose_the_bus() {
    step 'while the bus hangs, processes start and a container fails with the cause'
    local before
    before=$(pid_of '900[13456]')
    systemctl kill --signal=STOP dbus
    equal "$(h run "${SMALL[@]}" -- echo hello)" hello
    contains "$(h doctor)" 'lacks  systemd'
    contains "$(h run "${SMALL[@]}" --docker busybox -- true 2>&1 || true)" 'systemctl status dbus'
    systemctl kill --signal=CONT dbus
    equal "$(h run "${SMALL[@]}" --docker busybox -- echo hello)" hello

    step 'an agent that starts without the bus catches up'
    systemctl stop dbus.socket dbus.service
    systemctl restart headroom-agent
    eventually is_connected
    equal "$(h run "${SMALL[@]}" -- echo hello)" hello
    systemctl start dbus.socket dbus.service
    eventually busctl status org.freedesktop.systemd1
    equal "$(h run "${SMALL[@]}" --docker busybox -- echo hello)" hello
    eventually has_task_slices 3
    equal "$(pid_of '900[13456]')" "$before"
}

# Restarts Docker, which stops all containers, and waits for their successors.
replace_containers() {
    local old=("$(pid_of 9004)" "$(pid_of 9005)" "$(pid_of 9006)")
    restart_docker
    for at in 0 1 2; do eventually was_replaced $((9004 + at)) "${old[at]}"; done
    check_services
}

change_docker() {
    step 'services return after Docker has restarted with the driver cgroupfs'
    echo '{"exec-opts": ["native.cgroupdriver=cgroupfs"]}' > /etc/docker/daemon.json
    replace_containers
    systemctl daemon-reload
    check_limits
    step 'and with its default driver'
    rm /etc/docker/daemon.json
    replace_containers
    contains "$(cgroup_of 9004)" .scope
}

after_reboot() {
    step 'services return after the reboot'
    eventually is_connected
    # Nothing is lent on a node without an owner.
    h run -d --name owner -c 8 -m 32MiB -- sleep 9007
    check_services
    equal "$(cat "/proc/$(pid_of 9006)/root/data/signal")" TERM

    step 'stopped tasks leave no slices'
    h job stop notes
    for name in container lent owner; do h kill "$name"; done
    eventually has_task_slices 0
    eventually is_gone '900[4-7]'
}

lend_with_nfs_home() {
    step 'an isolated job gets its home on NFS with root_squash, without what is hidden'
    mkdir /srv/homes /home/nfs /srv/volume
    useradd --create-home --base-dir /srv/homes ann
    usermod --home /home/nfs/ann ann
    chmod 700 /srv/homes/ann
    exportfs -o rw,root_squash,no_subtree_check 127.0.0.1:/srv/homes
    mount -t nfs -o vers=3,nolock 127.0.0.1:/srv/homes /home/nfs
    contains "$(ls /home/nfs/ann 2>&1)" 'Permission denied'
    ann() { timeout "$TIMEOUT_S" runuser -u ann -- sh -ec "cd; $1" < /dev/null; }
    ann 'mkdir project venv private; echo data > file; touch private/secret'
    printf '%s\n' 'isolation = "on"' 'reclaim = "off"' 'hidden_paths = ["/home/nfs/ann/private"]' \
        'writable_paths = ["/home/nfs/ann/venv"]' 'readable_paths = ["/srv"]' >> /etc/headroom/agent.toml
    systemctl restart headroom-agent
    eventually is_connected
    contains "$(headroom doctor)" /home/nfs/ann/venv
    headroom token create lab --role '*' --user ann --user alice > /srv/token
    headroom ca > /srv/ca
    local -x HEADROOM_CREDENTIAL=/srv/token HEADROOM_CA=/srv/ca
    local job='cat ~/file; ls ~/private; touch ~/venv/new; ls /home'
    equal "$(ann "cd project; headroom slurm sbatch -QW -p lent --mem 64 -o out --wrap '$job' || true; xargs < out")" 'data nfs'

    step "another user's task starts, follows the node's mounts, and keeps none"
    truncate -s 16M /srv/volume.img
    mkfs.ext4 -q /srv/volume.img
    mount -o loop /srv/volume.img /srv/volume
    h run -d --name isolated --revocable "${SMALL[@]}" -- sleep 9010
    equal "$(h exec isolated ls /home)" ''
    umount /srv/volume /home/nfs
    eventually test ! -e /sys/fs/ext4/loop0
    mount -t tmpfs later /srv/volume
    eventually grep -q 'later /srv/volume tmpfs ro' "/proc/$(pid_of 9010)/mounts"
    h kill isolated
    eventually has_task_slices 0
}

remove_and_purge() {
    step 'the services stay enabled when the package is removed and installed again'
    dpkg --remove headroom > /dev/null
    eventually test ! -e "$CGROUPS/headroom.slice"
    equal "$(systemctl list-units --plain --no-legend 'headroom*.slice')" ''
    install new.deb
    eventually is_connected

    step 'a purge deletes nothing in a mount'
    mkdir /var/lib/headroom/mounted
    mount --bind "$PROJECT" /var/lib/headroom/mounted
    contains "$(dpkg --purge headroom 2>&1)" 'something is mounted'
    test -e "$PROJECT/compose.yaml"
    equal "$(find /etc/systemd/system -name 'headroom*')" ''
}

if [[ ! -e rebooted ]]; then
    prepare
    upgrade_from_earlier_release
    run_tasks
    run_image
    store_files
    redeploy
    reload_and_upgrade
    lose_the_bus
    change_docker
    step 'rebooting'
    rm -f "/proc/$(pid_of 9006)/root/data/signal"
    touch rebooted
    systemctl reboot
else
    after_reboot
    lend_with_nfs_home
    remove_and_purge
    echo 'result: passed'
fi
