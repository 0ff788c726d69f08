#!/usr/bin/env bash
# Prints how jobs and their steps are laid out, on Slurm or on Headroom. Both need two idle nodes, node1 and node2.
#   layouts.sh generate SEED JOBS   prints combinations of options: a line for each job, and indented ones for its steps
#   layouts.sh run                  reads such lines, and prints each with its layout behind ` => `
# The layout of a job has its tasks and CPUs on each node, and SLURM_NTASKS. That of a step has the node of each rank,
# with the number of GPUs that it sees. A is the job's first node, and B the other one.
set -u
STEPS_PER_JOB=6

# Adds one of the other arguments to `line`, in so many of 100 cases. $RANDOM differs between releases of bash.
maybe() {
    seed=$(((seed * 1103515245 + 12345) % 2147483648))
    local draw=$((seed >> 8)) choices=("${@:2}")
    if ((draw % 100 < $1)); then
        line+=" ${choices[draw / 100 % ${#choices[@]}]}"
    fi
}

generate() {
    seed=$1
    for _ in $(seq "$2"); do
        line=sbatch
        maybe 65 -N1 -N2 -N2 -N2 -N2 -N1-2 -N1-2 -N2-3
        maybe 55 -n1 -n2 -n3 -n4 -n4 -n5 -n6 -n8 -n12
        maybe 35 -c1 -c2 -c2 -c3 -c6
        maybe 25 --ntasks-per-node={1,2,3,4,4}
        maybe 25 --exclusive
        maybe 15 '-w node2' '-w node1,node2' '-w node[1-2]' '-x node1'
        maybe 10 '-m '{block,cyclic,cyclic,plane=2,block:cyclic}
        maybe 20 --mem={1000,9000} --mem-per-cpu={100,3000,5000}
        maybe 25 --gres=gpu:{1,2} --gpus-per-node={2,4} --gpus={1,2,4,6} --gpus-per-task={1,2}
        maybe 12 -O --mincpus=3 --spread-job --use-min-nodes --cpus-per-gpu=2 --ntasks-per-gpu=2 --mem-per-gpu=3000
        echo "$line"
        echo '  srun'
        for _ in $(seq $((STEPS_PER_JOB - 1))); do
            line='  srun'
            maybe 40 -N1 -N1 -N2 -N2 -N1-2
            maybe 55 -n1 -n1 -n2 -n2 -n2 -n3 -n4 -n4 -n5 -n8
            maybe 20 -c1 -c2 -c4
            maybe 18 --ntasks-per-node={1,1,2,3}
            maybe 25 '-w '{A,B,B,A\,B,B\,A} '-x '{A,B} -r{0,1,1}
            maybe 20 '-m '{block,cyclic,cyclic,plane=2,block\,Pack,arbitrary}
            maybe 12 --exclusive --exact --overlap -O --mem=100 --mem-per-cpu=100
            maybe 8 --gres=gpu:1 --gpus={1,2} --gpus-per-task=1 --gpus-per-node=1
            echo "$line"
        done
    done
}

# The batch script. Slurm lets some steps wait for ever that can never start.
job() {
    local nodes step answer
    mapfile -t nodes < <(scontrol show hostnames)
    local first=${nodes[0]} second=node2
    [[ $first == node1 ]] || second=node1
    echo " => tasks $SLURM_TASKS_PER_NODE cpus $SLURM_JOB_CPUS_PER_NODE ntasks ${SLURM_NTASKS:--}"
    set -f
    while read -r step <&3; do
        local named=${step/ A/ $first}
        named=${named/,A/,$first}
        named=${named/ B/ $second}
        # shellcheck disable=SC2016
        if answer=$(timeout "${STEP_TIMEOUT_S:-5}" ${named/,B/,$second} bash -c \
            'gpus=(${CUDA_VISIBLE_DEVICES//,/ }); echo $SLURM_PROCID $SLURMD_NODENAME${gpus:+${#gpus[@]}}' 2> errors); then
            answer=$(sort -n <<< "$answer" | sed "s/.* //; s/^$first/A/; s/^$second/B/" | xargs)
        else
            answer=refused
        fi
        echo "  $step => $answer"
    done 3< steps
}

submit() {
    local id reason
    rm -f out
    printf '%s' "$1"
    # shellcheck disable=SC2086
    if ! id=$(set -f; $1 --parsable -o out --wrap "bash '$self' job; echo end" 2> errors); then
        echo ' => refused'
        return
    fi
    for _ in $(seq "${JOB_TIMEOUT_TICKS:-3000}"); do
        if grep -qsx end out; then
            grep -vx end out
            while [[ -n $(squeue -h) ]]; do sleep 0.05; done
            return
        fi
        reason=$(squeue -h -j "$id" -t all -o %r) || exit
        if [[ $reason =~ ^(Partition|BadConstraints|NonZeroExitCode) ]]; then
            break
        fi
        sleep 0.1
    done
    scancel "$id"
    echo ' => refused'
}

run() {
    local line command=
    while IFS= read -r line; do
        line=${line% => *}
        if [[ $line == sbatch* ]]; then
            [[ -z $command ]] || submit "$command" < /dev/null
            command=$line
            : > steps
        else
            echo "$line" >> steps
        fi
    done
    submit "$command"
}

self=$(realpath "$0")
"$@"
