#!/usr/bin/env bash
# Usage, as root: record_jobs.sh HEADROOM FOLDER
#
# Has this binary run the jobs that tests/tests/product/releases/jobs.rs expects, and packs its allocator's state into
# FOLDER/jobs.tar.xz. It leaves out the jobs that the binary's release does not have.
set -euo pipefail
headroom=$(realpath "$1")
folder=$(realpath "$2")
state=$(mktemp -d)
chmod 755 "$state"
address=127.0.0.1:25050
daemons=()
trap 'kill "${daemons[@]}"; wait; rm -rf "$state"' EXIT
cd "$state"

h() { "$headroom" --address "$address" "$@"; }
run() { h run --cpus 0.01 --memory 32MiB "$@"; }
has() { [[ $("$headroom" run --help) == *"$1"* ]]; }

"$headroom" allocator --listen "$address" --state-dir allocator &
daemons+=($!)
"$headroom" agent --allocator "http://$address" --state-dir agent --cgroup-parent "headroom-record-$$" &
daemons+=($!)
sleep 5
run --name first -- true

if has --output; then
    run --name sweep --array 1-3 --output out -- sh -c 'echo "result $HEADROOM_INDEX" > out; [ $HEADROOM_INDEX != 2 ]'
    h wait sweep || true
    run --name part --queue --output out -- sh -c 'echo 42 > out'
    h wait part
    # The node uploads the results after the exit.
    sleep 5
fi
kill "${daemons[1]}"
wait "${daemons[1]}"
unset 'daemons[1]'
if has --output; then
    run --name queued --queue -- echo queued
    run --name later --after queued -- echo later
fi
if has --input-from; then
    run --name sum --queue --input-from part -- sh -c 'cat $(find . -name out)'
fi
run --name night --cron '0 3 29 2 *' -- true
sleep 1
tar --create --xz --file "$folder/jobs.tar.xz" --owner 0 --group 0 --exclude '*spare*' allocator
