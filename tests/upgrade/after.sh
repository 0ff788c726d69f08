# Finishes the jobs of before.sh. The numbers of attempts in their results show that no task has run twice.
has() {
    headroom wait "$1"
    headroom job fetch "$1"
    diff <(echo "$2") <(find "$1" -name r | sort | xargs cat | xargs) >&2
}

headroom job fetch source
diff -r --no-dereference source-before source >&2
[ "$(headroom logs source-4)" = 4 ]
headroom job fetch night
cmp night-before/r night/r
headroom job resume night

for task in producer-2 half-2 running; do
    headroom cp go $task:
done
headroom job resume paused
headroom job retry broken --failed
has producer '1.1 2.1 3.1'
has half '1 1 2 3 4 5 6 1 1 2 3 4 5 6 1 1 2 3 4 5 6'
has waiting 'input 1.1 2.1 3.1 1 2 3 4 5 6'
has running '1 2 3'
has paused '1 2'
has broken '1.1 2.2 3.1'

until headroom job fetch night && ! cmp -s night-before/r night/r; do sleep 1; done
headroom job cancel night
