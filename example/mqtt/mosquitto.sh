#!/usr/bin/env bash
# Runs Mosquitto for one shard, without a login and without persistence.
set -euo pipefail
conf=$PLACEMENT_DATA/mosquitto-$PLACEMENT_PORT.conf
host=$(echo "${PLACEMENT_ADDRESS%:*}" | tr -d '[]')
printf 'listener %s %s\nallow_anonymous true\n' "$PLACEMENT_PORT" "$host" >"$conf"
PATH=$PATH:/usr/sbin exec mosquitto -c "$conf"
