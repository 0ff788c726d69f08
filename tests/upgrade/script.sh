# What a user's script does. Each step leaves its exit code and standard output in the directory $1, for compare.py.
record=$1
count=100

step() {
    count=$((count + 1))
    echo "$1" > "$record/$count.line"
    bash -o pipefail -c "$1" > "$record/$count.out"
    echo $? > "$record/$count.code"
}
# The rows of a table have times and measurements.
table() { step "$1 | sed -n 1p | tr -s ' '"; }
await() { until bash -c "$1" > /dev/null; do sleep 0.2; done; }
run='headroom run --cpus 0.1 --memory 32MiB'

step "$run -n front echo hello"
step "$run -n three sh -c 'exit 3'"
step "$run -n absent no-such-program"
step "$run --no-such-flag true"
step "mkdir app; echo input > app/data; $run -n files --dir app -o copy cp data copy && cat copy"
step "headroom gang -n 2 --name ranks --cpus 0.1 --memory 32MiB -- sh -c 'echo \$RANK' | sort"

step "$run -d -n detached sh -c 'echo ready; exec sleep 1000'"
await 'headroom logs detached | grep ready'
step "$run -n later --after detached --json true"
step "$run -n night --cron '0 3 29 2 *' true"
for job in detached later night three unknown; do
    step "headroom why $job --json"
    step "headroom inspect $job --json"
done
step 'headroom why detached'
step 'headroom exec detached -- sh -c "echo inside; exit 4"'
step 'headroom cp app detached: && headroom cp detached:app/data -'
step 'headroom wait detached --timeout 1s'
for command in ps nodes 'job list'; do
    table "headroom $command"
    step "headroom $command --json"
done
step 'headroom status --json'
step 'headroom job pause night'
step 'headroom job resume night'
step 'headroom job cancel later'
step 'headroom kill detached'
step 'headroom wait detached'

step "$run -n many --array 1-3%1 -o r sh -c 'echo \$HEADROOM_INDEX | tee r; [ \$HEADROOM_INDEX != 2 -o -e fix ]'"
step 'headroom wait many'
step 'headroom wait many --json'
for task in many-1 many-2 many-3; do
    await "headroom inspect $task --json | grep 'has_stored_results.:true'"
done
step 'headroom job logs many'
step 'headroom job status many --json'
step 'headroom job history many --json'
# Later releases add columns at the end.
table 'headroom job history many --csv | cut -d , -f 1-18'
step 'headroom job fetch many'
step 'headroom job fetch many --json'
step 'grep . many/*/*'
step 'touch fix; headroom job retry many --failed --upload fix'
step 'headroom wait many'
step "$run -n sum --input-from many --wait sh -c 'cat many/*/r'"
step 'headroom logs sum'
step 'headroom inspect many-2 --json'
step 'headroom inspect sum --json'
step 'headroom job fetch many --delete && grep . many/*/*'
step 'headroom job fetch many again'
step 'headroom job delete many'

step "printf 'a b\nc\n' | $run -n lines --each-line - --wait echo {} end && headroom job logs lines"
step "printf 'x,y\n1,2\n3,4\n' | $run -n rows --each-row - --wait -o '{x}.*' touch {x}.{y}"
step 'headroom job fetch rows && ls rows/*/* && cat rows/manifest.csv'
step "$run -n steps --checkpoint s sh -c 'echo x >> s/n; [ \$(wc -l < s/n) = 2 ] || exit 85; cat s/n'"
step 'headroom job list --all --json'
