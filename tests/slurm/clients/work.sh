#!/bin/sh
# Every client's task: says on which node it runs, waits until the test lets it go, and prints the square of $1.
cd "$(dirname "$0")" || exit
touch "started/$SLURMD_NODENAME"
until [ -e go ]; do sleep 0.2; done
echo $(($1 * $(cat "$HOME/data/$1")))
