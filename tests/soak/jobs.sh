# Runs jobs of one kind, one after the other, until the file ~/stop exists. It checks the result of each task, and
# prints a line for each job: its name, its tasks, their attempts, and the commands that had to be repeated.
# Arguments: a prefix for the names, the kind, and optionally a number of tasks. With that number the jobs follow each
# other without a pause, until so many tasks have finished.
set -euo pipefail

# The exit code 3 says that no allocator answers. A fetch also fails while a result is only on a node that is away.
h() {
    local code
    for _ in $(seq 60); do
        headroom "$@" >&2 && return || code=$?
        [[ $code == 3 || $2 == fetch ]] || break
        ((++repeats))
        sleep 1
    done
    headroom inspect "$name" >&2 || true
    echo "headroom $* has exited with $code" >&2
    return 1
}

case $2 in
    array) tasks=100 flags=(--upload input) work='[ $(cat input) = $NAME ]' ;;
    image) tasks=10 flags=(--image busybox) work='grep -q image /marker; sleep 3' ;;
    # No attempt does more than ten steps, so a task only finishes if its checkpoints arrive.
    checkpoint) tasks=3 flags=(--checkpoint state --checkpoint-interval 5s) work='
        step=$(cat state/step 2> /dev/null || echo 0)
        while [ $step != 25 ]; do
            sleep 1; step=$((step + 1)); echo $step > new; mv new state/step
            [ $((step % 10)) != 0 ] || exit 85
        done' ;;
esac

check() {
    local name=$1
    h job fetch "$name"
    attempts=0
    for index in $(seq $tasks); do
        read -r job task attempt < "$name/$index/result"
        [[ "$job $task" == "$name $index" ]] || { echo "$name/$index has the result of $job/$task" >&2; exit 1; }
        ((attempts += attempt))
    done
    rm -r "$name"
}

cd "$(mktemp -d)"
number=0
until [[ -e ~/stop ]]; do
    name=$1-$2-$((++number))
    repeats=0
    echo "$name" > input
    h run --name "$name" --array "1-$tasks" -c 0.1 -m 32MiB -e "NAME=$name" --output result "${flags[@]}" -- \
        sh -ec "$work"'; echo $NAME $HEADROOM_INDEX ${HEADROOM_ATTEMPT:-1} > result'
    h wait "$name"
    # The allocator keeps a finished job for 30 days, which would hide a leak. By now this one has seen further kills.
    if ((number > 10)); then
        check "$1-$2-$((number - 10))"
        headroom job delete "$1-$2-$((number - 10))" >&2 || ((++repeats))
    fi
    check "$name"
    echo "$name $tasks $attempts $repeats"
    if (($# < 3)); then
        sleep 5
    elif ((number * tasks >= $3)); then
        break
    fi
done
