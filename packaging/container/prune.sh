#!/bin/bash
# After a scale-down, removes the members SET-COUNT and above from the cluster. Changes nothing if there are none.
# Usage: placement-prune SET COUNT [PLACEMENT-CTL FLAG...]
set -euo pipefail

readonly METRICS_PORT=8973 NOTICE_PORT=8974
# Enough for a pod's grace period and an election.
readonly SECONDS_MAX=240

if [[ $# -lt 2 || ! $2 =~ ^[1-9]$ ]]; then
  sed -n 's/^# Usage: /usage: /p' "$0" >&2
  exit 2
fi
set_name=$1 count=$2 ctl=(placement-ctl "${@:3}")

# Prints the id and the host of each member beyond the count.
surplus() {
  "${ctl[@]}" --output json member list | jq --raw-output --arg prefix "$set_name-" --argjson count "$count" '
    .members[]
    | (.peer_address | split(":")[0]) as $host
    | select($host | startswith($prefix))
    | select(($host | split(".")[0] | ltrimstr($prefix) | tonumber? // -1) >= $count)
    | "\(.id) \($host)"'
}

get() { curl --silent --noproxy '*' --max-time 3 "http://$1"; }

# Fails if a surplus member is left. Tries all of them: one removal may be what makes another safe.
prune() {
  local members id host status=0
  members=$(surplus) || return
  [[ -n $members ]] || return 0
  while read -r id host; do
    # A member that is removed while it runs joins again, unless it has been told to stop.
    if get "$host:$METRICS_PORT/livez" >/dev/null && [[ $(get "$host:$NOTICE_PORT") != "$host is stopping" ]]; then
      echo "placement-prune: waiting for ${host%%.*} to stop" >&2
      status=1
    else
      "${ctl[@]}" member remove "$id" || status=1
    fi
  done <<<"$members"
  return $status
}

until prune; do
  if ((SECONDS >= SECONDS_MAX)); then
    echo "placement-prune: gave up after $SECONDS s; when the cause above is fixed, run: placement-prune $*" >&2
    exit 1
  fi
  sleep 2
done
echo "the cluster has no member beyond $set_name-$((count - 1))"
