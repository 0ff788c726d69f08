#!/usr/bin/env bash
# throughput.sh COUNT: prints the milliseconds from the first of COUNT empty jobs until the queue is empty.
set -euo pipefail
begin=$(date +%s%3N)
for ((job = 0; job < $1; job++)); do
    sbatch --quiet --wrap true
done
while [[ -n $(squeue -h) ]]; do sleep 0.1; done
end=$(date +%s%3N)
completed=$(squeue -h -t CD | wc -l)
files=(slurm-*.out)
((completed == $1 && ${#files[@]} == $1)) || { echo "only $completed jobs have completed" >&2; exit 1; }
echo $((end - begin))
