# Leaves jobs in every state that an upgrade has to keep. after.sh finishes them.
run() { headroom run --cpus 0.1 --memory 32MiB "$@"; }
await() { until bash -c "$1" > /dev/null; do sleep 0.2; done; }
hold='echo holding; until [ -e go ]; do sleep 0.2; done'

run -n source --array 1-6 -o out -o '*.csv' --wait sh -c '
    mkdir out; echo $HEADROOM_INDEX | tee out/n a.csv; ln -s n out/link'
run -n broken --array 1-3 -o r sh -c 'echo $HEADROOM_INDEX.$HEADROOM_ATTEMPT > r; [ $(cat r) != 2.1 ]'
run -n night --cron '* * * * *' -o r sh -c 'date +%s > r'

# One task of each has finished, one runs, and one waits.
run -n producer --array 1-3%1 -o r sh -c "[ \$HEADROOM_INDEX != 2 ] || { $hold; }
    echo \$HEADROOM_INDEX.\$HEADROOM_ATTEMPT > r"
run -n half --array 1-3%1 --input-from source -o r sh -c "[ \$HEADROOM_INDEX != 2 ] || { $hold; }
    echo \$HEADROOM_ATTEMPT \$(cat source/*/out/link) > r"
echo input > data
run -n waiting --input-from producer --input-from source --upload data -o r sh -c 'cat data producer/*/r source/*/*.csv > r'

# The first saves again after the upgrade. The second has only what the earlier release has stored.
run -n running --queue --checkpoint state -o r sh -c "echo \$HEADROOM_ATTEMPT >> state/seen
    case \$HEADROOM_ATTEMPT in 1) exit 85;; 2) $hold; exit 85;; esac; cp state/seen r"
run -n paused --array 1-1 --checkpoint state -o r sh -c "echo \$HEADROOM_ATTEMPT >> state/seen
    [ \$HEADROOM_ATTEMPT != 1 ] || { $hold; exit 85; }; cp state/seen r"

for task in producer-2 half-2 running paused-1; do
    await "headroom logs $task | grep holding"
done
headroom job pause paused
touch go
headroom cp go paused-1:
await "headroom inspect paused-1 | grep 'checkpoint .*saved'"
await "headroom inspect night | grep 'in the store'"
headroom job pause night
await 'headroom job fetch night night-before'
for job in source broken producer-1 half-1; do
    await "headroom inspect $job | grep 'in the store'"
done
headroom job fetch source source-before
