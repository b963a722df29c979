#!/bin/bash
# Runs one of a set of members named SET-0, SET-1 and so on, and decides from its volume and from the other members
# whether it resumes, joins or bootstraps. See docs/kubernetes.md.
# Usage: placement-member run [SERVER FLAG...] | placement-member restore [RESTORE FLAG...] <BACKUP
#
#   MEMBER_NAME       this member's name (default: the host name)
#   MEMBER_DOMAIN     appended to a name to get its DNS name (default: none)
#   MEMBER_COUNT      how many members the set has
#   MEMBER_BOOTSTRAP  true if SET-0 may bootstrap a cluster (default), or false
#
# Silence is never taken for an empty volume: a cluster is created only if every other member says that it has none.
set -euo pipefail

readonly GRPC_PORT=8871 PEER_PORT=8872 HTTP_PORT=8971 METRICS_PORT=8973
# The server's exit codes.
readonly FAILED=1 WRONG_USAGE=2 NO_MEMBER=3

say() { echo "placement-member: $*" >&2; }

fail() {
  say "${*:2}"
  exit "$1"
}

name=${MEMBER_NAME:-$HOSTNAME}
count=${MEMBER_COUNT:-}
may_bootstrap=${MEMBER_BOOTSTRAP:-true}
[[ $name =~ ^(.+)-([0-9])$ ]] || fail $WRONG_USAGE "the name \"$name\" does not end in -0 to -9; set MEMBER_NAME"
set_name=${BASH_REMATCH[1]} ordinal=${BASH_REMATCH[2]}
[[ $count =~ ^[1-9]$ ]] || fail $WRONG_USAGE "MEMBER_COUNT is \"$count\"; expected the number of members, 1 to 9"
[[ $may_bootstrap =~ ^(true|false)$ ]] || fail $WRONG_USAGE "MEMBER_BOOTSTRAP is \"$may_bootstrap\"; expected true or false"

host_of() { echo "$set_name-$1${MEMBER_DOMAIN:+.$MEMBER_DOMAIN}"; }

host=$(host_of "$ordinal")
others=()
for ((other = 0; other < count; other++)); do
  ((other == ordinal)) || others+=("$(host_of $other)")
done

data=${PLACEMENT_CENTER_DATA_PATH:?must name a directory on the volume}
volume=$(dirname "$data")
# The server's configuration file: the id that belongs to the data directory, and the member that it joined through.
settings=$volume/member.toml
# The last data directory that the cluster rejected.
retired=$volume/retired
# Created by an operator, to have the next start pass --force-new-cluster.
force_request=$volume/force-new-cluster

export PLACEMENT_CENTER_CLUSTER_NAME=${PLACEMENT_CENTER_CLUSTER_NAME:-$set_name}
export PLACEMENT_CENTER_NODE_ALIAS=$name
export PLACEMENT_CENTER_METRICS_PORT=$METRICS_PORT
export PLACEMENT_CENTER_ADVERTISE_PEER=$host:$PEER_PORT
export PLACEMENT_CENTER_ADVERTISE_CLIENT=${PLACEMENT_CENTER_ADVERTISE_CLIENT:-$host:$GRPC_PORT}
export PLACEMENT_CENTER_ADVERTISE_HTTP=${PLACEMENT_CENTER_ADVERTISE_HTTP:-$host:$HTTP_PORT}

# Process ids, empty while the process does not run.
server='' responder=''
is_stopping=false
last_report=''

has_identity() { [[ -e $data/identity ]]; }

# A retired directory, or one that lost its identity, may be the last copy of a cluster.
is_empty() { [[ ! -e $data && ! -e $retired ]]; }

# Logs what this member waits for, unless that is unchanged.
report() {
  [[ $* == "$last_report" ]] || say "$@"
  last_report=$*
}

# The body of a member's /readyz, or nothing. It is "ok" if the member is a voter with a quorum.
readiness_of() { curl --silent --noproxy '*' --max-time 3 "http://$1:$METRICS_PORT/readyz" || true; }

# Names the member, because a cached DNS record may lead to another one.
empty_notice() { echo "$1 has an empty volume"; }

# Responds to one HTTP request on standard input.
respond() {
  local line
  while read -r -t 3 line && [[ $line != $'\r' ]]; do :; done
  printf 'HTTP/1.0 503 Service Unavailable\r\nContent-Type: text/plain\r\n\r\n%s\n' "$(empty_notice "$host")"
}

# The responder takes the server's metrics port, so the two can never run together.
start_responder() {
  local listen=TCP4-LISTEN
  [[ ${PLACEMENT_CENTER_ADDR:-} != *:* ]] || listen=TCP6-LISTEN
  [[ -z $responder ]] || return 0
  socat -t 3 "$listen:$METRICS_PORT,reuseaddr,fork,max-children=16" "EXEC:$0 respond" &
  responder=$!
}

stop_responder() {
  [[ -n $responder ]] || return 0
  kill "$responder" 2>/dev/null || true
  wait "$responder" || true
  responder=''
}

# Asks the other members. Sets `ready` to one that serves, if any, and `undecided` to those that may have data.
survey() {
  local other
  ready='' undecided=()
  for other in "${others[@]}"; do
    case $(readiness_of "$other") in
      "$(empty_notice "$other")") continue ;;
      ok) ready=${ready:-$other} ;;
    esac
    undecided+=("${other%%.*}")
  done
}

# A cluster never accepts an id twice, so each new data directory gets the time in seconds, followed by the ordinal.
# The first member's id also goes into the cluster's id: two clusters of the same name reject each other.
new_id() { echo "$EPOCHSECONDS$ordinal"; }

# save_settings ID [HOST TO JOIN THROUGH]. Durable before the data directory is, which cannot start without it.
save_settings() {
  {
    echo "node_id = $1"
    [[ $# -eq 1 ]] || echo "join = [\"$2:$PEER_PORT\"]"
  } >"$settings"
  sync "$settings" "$volume"
}

# Removes the member that has this one's address, whose data directory is gone. It is looked up by address and removed
# by id, so that a cached DNS record cannot remove a member of another cluster.
remove_predecessor() {
  local ctl=(placement-ctl --endpoint "$1:$GRPC_PORT") id
  id=$("${ctl[@]}" --output json member list |
    jq --arg address "$host:$PEER_PORT" '.members[] | select(.peer_address == $address) | .id') || return
  [[ -z $id ]] || "${ctl[@]}" member remove "$id"
}

prepare_join() {
  if [[ -e $data ]]; then
    say "moving the rejected data directory to $retired"
    rm -rf "$retired"
    mv "$data" "$retired"
  fi
  remove_predecessor "$1" ||
    say "if the join is refused because the address is taken, run: placement-ctl member remove $name"
  save_settings "$(new_id)" "$1"
}

# Waits until the server can join a cluster, may bootstrap one, or has been given a restored data directory.
# A rejected directory stays in place until a cluster serves without it.
await_cluster() {
  local was_empty=false
  if is_empty; then
    was_empty=true
    start_responder
  fi
  while true; do
    survey
    if $was_empty && has_identity; then
      say "starting from the restored backup"
    elif [[ -n $ready ]]; then
      prepare_join "$ready"
    elif ((${#undecided[@]} == 0 && ordinal == 0)) && $may_bootstrap && is_empty; then
      say "bootstrapping a cluster: every member has an empty volume"
      save_settings "$(new_id)"
    else
      report "waiting: $(obstacle)"
      sleep 1
      continue
    fi
    stop_responder
    return
  done
}

obstacle() {
  if ((${#undecided[@]} > 0)); then
    echo "no member serves, and these may have data: ${undecided[*]}"
  elif ! is_empty; then
    echo "no member serves, and the data on this volume was rejected or has no identity"
  elif $may_bootstrap; then
    echo "every volume is empty, and $set_name-0 bootstraps the cluster"
  else
    echo "every volume is empty, and bootstrapping is turned off"
  fi
}

stop() {
  is_stopping=true was_signalled=true
  if [[ -z $server ]]; then
    stop_responder
    exit 0
  fi
  kill -TERM "$server" 2>/dev/null || true
}

# Runs the server and sets `status` to its exit code.
serve() {
  local flags=("$@") is_new=true
  [[ ! -e $data ]] || is_new=false
  if [[ -e $force_request ]]; then
    rm "$force_request"
    sync "$volume"
    flags+=(--force-new-cluster)
  fi
  placement-center --conf "$settings" "${flags[@]}" &
  server=$! was_signalled=true
  # A signal ends the wait, not the server.
  while $was_signalled; do
    was_signalled=false status=0
    wait "$server" || status=$?
  done
  server=''
  # What a failed join leaves behind holds nothing.
  if $is_new && ! has_identity; then
    rm -rf "$data"
  fi
}

run() {
  trap stop TERM INT
  if ! has_identity; then
    # Report a bad configuration now, not after the wait.
    placement-center --check-config "$@" >/dev/null
    await_cluster
  fi
  while true; do
    serve "$@"
    if $is_stopping; then
      exit "$status"
    elif ((status == NO_MEMBER)) || { ((status == FAILED)) && ! has_identity; }; then
      # Rejected, or the join failed. The pause also makes the next id a new one.
      sleep 2
      await_cluster
    else
      exit "$status"
    fi
  done
}

# Creates the data directory from the backup on standard input, next to a `run` that is waiting.
restore() {
  local work=$volume/restoring id
  ! $may_bootstrap || fail $FAILED "turn bootstrapping off first, or an empty cluster may start during the restore"
  is_empty || fail $FAILED "$name has data; a restore needs an empty volume"
  survey
  ((${#undecided[@]} == 0)) || fail $FAILED "a restore needs all volumes empty, and these may have data: ${undecided[*]}"
  rm -rf "$work"
  mkdir "$work"
  # shellcheck disable=SC2064 # `work` is out of scope by then
  trap "rm -rf ${work@Q}" EXIT
  cat >"$work/backup"
  id=$(new_id)
  placement-ctl snapshot restore "$work/backup" --data-path "$work/data" --node-id "$id" \
    --cluster-name "$PLACEMENT_CENTER_CLUSTER_NAME" --nodes "$id=$host:$PEER_PORT" "$@"
  save_settings "$id"
  mv --no-target-directory "$work/data" "$data"
  sync "$volume"
}

case ${1:-} in
  run | restore | respond) "$@" ;;
  *) fail $WRONG_USAGE "$(sed -n 's/^# Usage: /usage: /p' "$0")" ;;
esac
