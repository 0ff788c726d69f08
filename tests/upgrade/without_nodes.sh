# The store alone has all that after.sh has fetched.
for job in source producer half waiting running paused broken; do
    headroom job fetch $job again/$job
    diff -r --no-dereference -x .headroom-fetched.json $job again/$job >&2
done
[ "$(headroom logs source-4)" = 4 ]
