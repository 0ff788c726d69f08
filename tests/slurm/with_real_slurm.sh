#!/usr/bin/env bash
# with_real_slurm.sh ROOT DIR COMMAND...: runs a command beside Debian's Slurm, with NODES nodes (default 1) of 8
# CPUs and GPUS imitated GPUs (default 0). ROOT has the unpacked packages, and DIR gets the state. The daemons listen on
# all addresses, so everything runs in namespaces of its own, and ends with the command.
set -euo pipefail
if [[ $$ != 1 ]]; then
    exec unshare --net --mount --uts --pid --fork --kill-child --mount-proc bash "$0" "$@"
fi
root=$1 dir=$2
shift 2
nodes=${NODES:-1} gpus=${GPUS:-0}
mkdir -p "$dir"/{state,spool,db,links/sbin}
for daemon in slurmctld slurmd slurmstepd; do
    ln -s "$daemon-wlm" "$dir/links/sbin/$daemon"
done
# Debian has some libraries below /lib, which is a link to /usr/lib.
cp -a "$root/lib" "$dir/links"
mount -t overlay overlay -o "ro,lowerdir=$dir/links:$root/usr:/usr" /usr
export PATH=/usr/sbin:$PATH SLURM_CONF=$dir/slurm.conf
hostname localhost
ip link set lo up
# slurmdbd resolves no name while loopback has only its usual address.
ip address add 127.0.0.2/8 dev lo

printf '%s\n' ClusterName=headroom 'SlurmctldHost=localhost(127.0.0.1)' SlurmUser=root \
    "AuthInfo=socket=$dir/munge.sock" "StateSaveLocation=$dir/state" "SlurmdSpoolDir=$dir/spool/%n" \
    "SlurmctldPidFile=$dir/slurmctld.pid" "SlurmdPidFile=$dir/slurmd-%n.pid" \
    "SlurmctldLogFile=$dir/slurmctld.log" "SlurmdLogFile=$dir/slurmd-%n.log" \
    ProctrackType=proctrack/linuxproc TaskPlugin=task/none JobAcctGatherType=jobacct_gather/linux \
    SelectType=select/cons_tres SelectTypeParameters=CR_CPU_Memory DefMemPerCPU=256 MailProg=/bin/true \
    SlurmdParameters=config_overrides KillWait=5 AccountingStorageType=accounting_storage/slurmdbd \
    AccountingStorageHost=127.0.0.1 "AccountingStoragePass=$dir/munge.sock" \
    AccountingStoreFlags=job_comment "SchedulerParameters=${SLURM_SCHEDULER_PARAMETERS:-sched_interval=60}" \
    'PartitionName=guaranteed Nodes=ALL Default=YES State=UP' 'PartitionName=lent Nodes=ALL State=UP' > "$SLURM_CONF"
gres=
if ((gpus > 0)); then
    gres=Gres=gpu:$gpus
    echo GresTypes=gpu >> "$SLURM_CONF"
    echo "Name=gpu File=$dir/gpu[0-$((gpus - 1))]" > "$dir/gres.conf"
    for gpu in $(seq 0 $((gpus - 1))); do
        ln -s /dev/null "$dir/gpu$gpu"
    done
fi
for node in $(seq "$nodes"); do
    echo "NodeName=node$node NodeHostname=localhost NodeAddr=127.0.0.1 Port=$((7000 + node)) CPUs=8 RealMemory=16000 $gres"
done >> "$SLURM_CONF"
printf '%s\n' AuthType=auth/munge "AuthInfo=socket=$dir/munge.sock" DbdHost=localhost DbdAddr=127.0.0.1 \
    SlurmUser=root StorageType=accounting_storage/mysql StorageHost=127.0.0.1 StorageUser=root \
    "PidFile=$dir/slurmdbd.pid" "LogFile=$dir/slurmdbd.log" > "$dir/slurmdbd.conf"
chmod 600 "$dir/slurmdbd.conf"

await() {
    for _ in $(seq 100); do
        "$@" > /dev/null 2>&1 && return
        sleep 0.2
    done
    echo "Slurm does not start: \`$*\` still fails" >&2
    "$@" >&2 || tail "$dir"/*.log >&2
    exit 1
}
is_idle() { [[ $(sinfo -h -p lent -o %t) == idle ]]; }

mungekey -c -k "$dir/munge.key"
munged -f --key-file="$dir/munge.key" --socket="$dir/munge.sock" --pid-file="$dir/munged.pid" \
    --log-file="$dir/munged.log" --seed-file="$dir/munged.seed"
# Its temporary files are named by its process ID, which is the same in each PID namespace.
mariadbd --no-defaults --user=root --skip-grant-tables --datadir="$dir/db" --socket="$dir/db.sock" \
    --tmpdir="$dir" --pid-file="$dir/db.pid" > "$dir/db.log" 2>&1 &
await mariadb --no-defaults --socket="$dir/db.sock" -e 'select 1'
slurmdbd
await sacctmgr show cluster
slurmctld -i
for node in $(seq "$nodes"); do
    slurmd -N "node$node"
done
await is_idle
"$@"
