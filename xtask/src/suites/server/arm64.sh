# Runs as root in the arm64 guest. Its last line is the result.
set -Eeu
source ./helpers.sh
trap '((BASH_SUBSHELL)) || fail "line $LINENO: $BASH_COMMAND"' ERR
TIMEOUT_S=180
LENT=(--revocable -c 0.1 -m 32MiB)
UNITS=(headroom-allocator headroom-agent)

start() {
    # The emulator is too busy to have idle CPUs.
    printf 'lend_only = true\ncpus = 16\n' >> /etc/headroom/agent.toml
    systemctl enable --quiet --now "${UNITS[@]}"
    eventually is_connected
}
holding() { echo "vec(\$a[\$_], (10 << 20) - 1, 8) = 1, select(undef, undef, undef, 0.1) for 1 .. $1 / 10; \$| = 1; print 'held'; sleep 900"; }
has_waits() { h ps --json | grep -Eq '"wait_p99_ms":(0\.0*)?[1-9]'; }

step 'the .deb installs, and the node has its architecture'
useradd --create-home alice
useradd --create-home bob
install new.deb
start
cd /home/alice
equal "$(h run "${LENT[@]}" --constraint arch=aarch64 -- uname -m)" aarch64
cp /bin/uname program
equal "$(h run "${LENT[@]}" ./program -m)" aarch64
# Its ELF header now names x86-64.
printf '\x3e' | dd of=program bs=1 seek=18 conv=notrunc status=none
says arch h run "${LENT[@]}" --timeout 5s ./program

step 'eBPF measures a lent task'
h run -d --name busy "${LENT[@]}" -- sh -c 'while :; do :; done & while :; do :; done & while :; do :; done'
eventually is_measured busy
eventually has_waits
says 'measurement mode ebpf' journalctl -u headroom-agent
equal "$(h doctor | grep ^lacks | grep -Ei 'ebpf|metric|guard|io_uring' || true)" ''
equal "$(< "$CGROUPS/headroom_revocable.slice/cpu.idle")" 1
h kill busy

step "a borrower's task is isolated"
headroom token create lab --role '*' --user alice > /srv/token
headroom ca > /srv/ca
export HEADROOM_CREDENTIAL=/srv/token HEADROOM_CA=/srv/ca
equal "$(h run "${LENT[@]}" -- sh -c 'grep -E "^(Seccomp|NoNewPrivs):" /proc/self/status; ls /home; pgrep systemd || true' | xargs)" 'NoNewPrivs: 1 Seccomp: 2'
says 'not permitted' h run "${LENT[@]}" -- unshare --user true
run_image
unset HEADROOM_CREDENTIAL HEADROOM_CA

step 'an owner takes its memory back'
h run -d --name hog --revocable -c 0.1 -m 500MiB -- perl -e "$(holding 450)"
eventually says held h logs hog
systemd-run --quiet --unit owner -p StandardOutput=file:/run/owner --expand-environment=no perl -e "$(holding 1400)"
eventually has /run/owner held
contains "$(h ps -a | grep ^hog)" 'taken back'
grep -x 'oom_kill 0' /proc/vmstat
systemctl stop owner
dpkg --purge headroom > /dev/null
userdel headroom-allocator

step 'the .rpm installs under systemd'
# rpm's database knows nothing of what Debian has installed.
rpm --nodeps --install /srv/test/earlier.rpm
not systemctl --quiet is-active "${UNITS[@]}"
start
equal "$(user_of headroom-allocator)" headroom-allocator
h run -d --name survivor "${LENT[@]}" -- sleep 9001

step 'its upgrade restarts the services, and leaves tasks alone'
task=$(pid_of 9001)
agent=$(systemctl show -p MainPID headroom-agent)
rpm --nodeps --upgrade /srv/test/new.rpm
eventually is_connected
eventually is_measured survivor
[[ $(systemctl show -p MainPID headroom-agent) != "$agent" ]]
equal "$(pid_of 9001) $(systemctl is-enabled "${UNITS[@]}" | xargs)" "$task enabled enabled"

step 'its removal stops and disables them'
rpm --erase headroom
not systemctl --quiet is-active "${UNITS[@]}"
equal "$(find /etc/systemd/system /usr -name '*headroom*')" ''
echo 'result: passed'
