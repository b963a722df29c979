#!/usr/bin/env bash
# Runs mosquitto_pub or mosquitto_sub at the broker that has a topic. CTL overrides placement-ctl.
# Usage: example/mqtt/client.sh pub|sub TOPIC [FLAG...]
set -euo pipefail

if [[ $# -lt 2 || ! $1 =~ ^(pub|sub)$ || $2 == *[#+]* ]]; then
    echo "usage: $0 pub|sub TOPIC [FLAG...]; the topic has no wildcard, which would span shards" >&2
    exit 2
fi
ctl=${CTL:-$("$(dirname "$0")/../../bin/program.sh" placement-ctl)}
[[ -x $ctl ]] || ctl=placement-ctl
topic=$2
export PLACEMENT_CTL_ENDPOINT=${PLACEMENT_CTL_ENDPOINT:-127.0.0.1:8871,127.0.0.1:8881,127.0.0.1:8891}

locate() {
    "$ctl" locate topics -- "$topic"
}

address=$(locate)
[[ $1 == sub ]] || exec mosquitto_pub -h "${address%:*}" -p "${address##*:}" -t "$topic" "${@:3}"

is_listening() {
    timeout 2 bash -c ": </dev/tcp/\$0/\$1" "${address%:*}" "${address##*:}" 2>/dev/null
}

# mosquitto_sub would reconnect to the old address for ever, so it is restarted when the topic moves.
trap 'kill "${subscriber-}" 2>/dev/null || true' EXIT
while :; do
    was_listening=true
    is_listening || was_listening=false
    mosquitto_sub -h "${address%:*}" -p "${address##*:}" -t "$topic" "${@:3}" &
    subscriber=$!
    while sleep 0.5; do
        # Exit code 3: the group is gone. The second lookup says so, and ends the script.
        now=$(locate 2>/dev/null) || if (($? == 3)); then now=$(locate); else now=$address; fi
        if [[ $now != "$address" ]] || ! kill -0 "$subscriber" 2>/dev/null; then break; fi
    done
    if ! kill "$subscriber" 2>/dev/null; then
        wait "$subscriber" && exit
        status=$?
        # A failure at a running broker, such as a wrong flag or password, would only repeat.
        if $was_listening && is_listening; then exit "$status"; fi
    fi
    address=$now
done
