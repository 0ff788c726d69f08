#!/bin/bash
# The program of the drill's jobs: task.sh WITNESS JOB STEPS [INPUT]...
#
# It copies its inputs to `out`, and adds a line in each step of a second. With 0 steps it runs for ever. With a
# directory `state` it keeps a checkpoint there. As any careful program does, it exits when a write fails.
set -eu
witness=$1
job=$2
steps=$3
shift 3
task=${HEADROOM_INDEX:-${RANK:-0}}
access=sandbox
if [ -w /mnt/scratch ] || [ -n "${SLURM_JOB_ID:-}" ]; then access=outside; fi

exec 3<> "/dev/tcp/${witness%:*}/${witness#*:}"
echo "$job $task $HOSTNAME $access" >&3

# The witness never answers, so `read` sleeps without starting a process.
pass_a_second() {
    echo "$EPOCHREALTIME alive" >&3
    echo "$job $task is at work"
    read -rt 1 -u 3 || true
}

while [ "$steps" = 0 ]; do pass_a_second; done

lines=()
if [ -d state ]; then
    trap 'exit 85' USR1
    # It loads its data, and has nothing to save yet.
    for _ in 1 2 3; do pass_a_second; done
    if [ -e state/lines ]; then mapfile -t lines < state/lines; fi
fi

cat /dev/null "$@" > out
for ((step = 0; step < steps; step++)); do
    if [ "$step" = "${#lines[@]}" ]; then
        pass_a_second
        # Each line needs a new block of the disk.
        printf -v "lines[$step]" '%s %s %04096d' "$job" "$task" "$step"
        if [ -d state ]; then
            printf '%s\n' "${lines[@]}" > new
            mv new state/lines
        fi
    fi
    echo "${lines[step]}" >> out
done
echo "$EPOCHREALTIME done" >&3
