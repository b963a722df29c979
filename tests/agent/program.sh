#!/usr/bin/env bash
# The programs and hooks of the tests. Each step of work is a line in the file `work`. Every hook is listed in the file
# `calls` of the data directory, where a file `fault.HOOK` makes it hang, crash or print garbage.
set -euo pipefail

state=$PLACEMENT_DATA

# Works in a child process that ignores SIGTERM, so only a kill of the whole process group ends it.
worker() {
    (
        trap '' TERM
        for _ in {1..6000}; do
            echo "$EPOCHREALTIME $1 $PLACEMENT_EPOCH $PLACEMENT_NODE" >>work
            sleep 0.1
        done
    ) &
    echo $$ >"$state/pid.$PLACEMENT_NUMBER"
    wait
}

# Works on one shard while the file `leading` is not empty.
server() {
    echo $$ >"$state/pid"
    : >"$state/leading"
    for _ in {1..6000}; do
        {
            flock 9
            [[ ! -s $state/leading ]] || echo "$EPOCHREALTIME $(<"$state/leading")" >>work
        } 9>"$state/lock"
        sleep 0.1
    done
}

# The fault strikes after `lead` has taken effect, and before `stop` has.
hook() {
    [[ $PLACEMENT_HOOK == status ]] || echo "$PLACEMENT_HOOK $PLACEMENT_SHARD" >>"$state/calls"
    [[ $PLACEMENT_HOOK != lead ]] || set_leading "$PLACEMENT_SHARD $PLACEMENT_EPOCH $PLACEMENT_NODE"
    if [[ -e $state/fault.$PLACEMENT_HOOK ]]; then
        case $(<"$state/fault.$PLACEMENT_HOOK") in
            hang) sleep 600 ;;
            hang-once) rm "$state/fault.$PLACEMENT_HOOK" && sleep 600 ;;
            fill-log) cat /dev/zero >"log$PLACEMENT_NODE" ;;
            crash) kill -SEGV $$ ;;
            fail) echo "disk on fire" >&2 && exit 3 ;;
            garbage) printf '\xff\e[2J<html>' && exit ;;
        esac
    fi
    case $PLACEMENT_HOOK in
        stop) set_leading "" ;;
        status) [[ -e $state/pid ]] && if [[ -e $state/status ]]; then cat "$state/status"; fi ;;
    esac
}

set_leading() {
    {
        flock 9
        printf %s "$1" >"$state/leading"
    } 9>"$state/lock"
}

"$@"
