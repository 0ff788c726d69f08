# One attempt of a task that saves up to 20 checkpoints. One task in ten fails once on its way, and another one twice.
# The seed $1 and the task's index decide all that.
next() { value=$(((value * 1103515245 + 12345) % 2147483648)); }
value=$(($1 * 100003 + HEADROOM_INDEX))
next
next
checkpoints=$((value / 256 % 21))
next
first_failure=$((value / 256 % (checkpoints + 1) + 1))
next
failures=$((value / 256 % 10 - 7))
# So that a small array needs a retry too.
[ "$HEADROOM_INDEX" != 1 ] || failures=2
if [ "$HEADROOM_ATTEMPT" -ge $first_failure ] && [ "$HEADROOM_ATTEMPT" -lt $((first_failure + failures)) ]; then
    echo unfinished > result
    exit 1
fi

step=0
[ ! -e state/progress ] || read -r step value < state/progress
next
if [ "$step" -lt $checkpoints ]; then
    echo $((step + 1)) $value > state/progress
    exit 85
fi
# A task that has lost a checkpoint gets the same value, but needs more attempts.
echo "$HEADROOM_INDEX: $value after $step checkpoints and $HEADROOM_ATTEMPT attempts" > result
