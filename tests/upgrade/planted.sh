#!/bin/bash
# A `headroom` that breaks scripts in three ways, which compare.py has to find.
real=/usr/local/sbin/headroom
case "$*" in
    'why detached') $real "$@"; exit 5 ;;
    'inspect sum --json') $real "$@" | sed 's/"owner"/"holder"/' ;;
    'logs sum') $real "$@" | tac ;;
    *) exec $real "$@" ;;
esac
