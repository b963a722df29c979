#!/bin/bash
# Runs one of a set of members named SET-0, SET-1 and so on, and decides from its volume and from the other members
# whether it resumes, joins or bootstraps. See docs/kubernetes.md.
# Usage: placement-member run [SERVER FLAG...] | placement-member restore [RESTORE FLAG...] <BACKUP
#
#   MEMBER_NAME       this member's name (default: the host name)
#   MEMBER_DOMAIN     appended to a name to get its DNS name (default: none)
#   MEMBER_COUNT      how many members the set has
#   MEMBER_BOOTSTRAP  true if SET-0 may bootstrap a cluster (default), or false
#   MEMBER_GUARD      true if SIGTERM waits until the quorum can spare this member; a second one ends the wait
#   MEMBER_ADMIN      if set, a cluster is bootstrapped with authentication enabled, and this user has the role root
#   MEMBER_ADMIN_PASSWORD_FILE  that user's password (default: none, so it needs a certificate)
#
# Silence is never taken for an empty volume: a cluster is created only if every other member says that it has none.
set -euo pipefail

readonly GRPC_PORT=8871 PEER_PORT=8872 HTTP_PORT=8971 METRICS_PORT=8973
# Open while this member has been told to stop.
readonly NOTICE_PORT=8974
# How long a reason to stop must last: for the others to notice each other, and for an election.
readonly SETTLE_SECONDS=2 ELECTION_SECONDS=10
# How long the server may take to stop, once the quorum can spare it.
readonly SHUTDOWN_SECONDS=60
# How long a restore waits for the other members to start, and for DNS caches to expire.
readonly DISCOVERY_SECONDS=90
readonly CURL_UNRESOLVED=6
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
is_guarded=${MEMBER_GUARD:-false}
[[ $name =~ ^(.+)-([0-9])$ ]] || fail $WRONG_USAGE "the name \"$name\" does not end in -0 to -9; set MEMBER_NAME"
set_name=${BASH_REMATCH[1]} ordinal=${BASH_REMATCH[2]}
[[ $count =~ ^[1-9]$ ]] || fail $WRONG_USAGE "MEMBER_COUNT is \"$count\"; expected the number of members, 1 to 9"
[[ $may_bootstrap =~ ^(true|false)$ ]] || fail $WRONG_USAGE "MEMBER_BOOTSTRAP is \"$may_bootstrap\"; expected true or false"
[[ $is_guarded =~ ^(true|false)$ ]] || fail $WRONG_USAGE "MEMBER_GUARD is \"$is_guarded\"; expected true or false"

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
stop_signals=0
last_report=''

has_identity() { [[ -e $data/identity ]]; }

# A retired directory, or one that lost its identity, may be the last copy of a cluster.
is_empty() { [[ ! -e $data && ! -e $retired ]]; }

# Logs what this member waits for, unless that is unchanged.
report() {
  [[ $* == "$last_report" ]] || say "$@"
  last_report=$*
}

get() { curl --silent --noproxy '*' --max-time 3 "http://$1"; }

resolves() { timeout 3 getent ahosts "$1" >/dev/null; }

# Whether the DNS of Kubernetes responds for the cluster domain in MEMBER_DOMAIN.
domain_resolves() { resolves "kubernetes.default.svc.${host#*.svc.}"; }

# The body of a member's /readyz, or nothing. It is "ok" if the member is a voter with a quorum.
readiness_of() { get "$1:$METRICS_PORT/readyz"; }

# Names the member, because a cached DNS record may lead to another one.
empty_notice() { echo "$1 has an empty volume"; }

# Responds to one HTTP request on standard input.
respond() {
  local line
  while read -r -t 3 line && [[ $line != $'\r' ]]; do :; done
  printf 'HTTP/1.0 503 Service Unavailable\r\nContent-Type: text/plain\r\n\r\n%s\n' "${NOTICE:-}"
}

# start_responder PORT NOTICE
start_responder() {
  local listen=TCP4-LISTEN
  [[ ${PLACEMENT_CENTER_ADDR:-} != *:* ]] || listen=TCP6-LISTEN
  [[ -z $responder ]] || return 0
  NOTICE=$2 socat -t 3 "$listen:$1,reuseaddr,fork,max-children=16" "EXEC:$0 respond" &
  responder=$!
}

stop_responder() {
  [[ -n $responder ]] || return 0
  kill "$responder" 2>/dev/null || true
  wait "$responder" || true
  responder=''
}

# Asks the other members. Sets `ready` to one that serves, if any, `undecided` to those that may have data, and
# `unresolved` to those among them that are not in DNS.
survey() {
  local other body
  ready='' undecided=() unresolved=()
  for other in "${others[@]}"; do
    body=$(readiness_of "$other") || (($? != CURL_UNRESOLVED)) || unresolved+=("$other")
    case $body in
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

# Creates the data directory with a server on loopback, so that no client ever finds the cluster open. The directory
# moves into place last: an interrupted attempt leaves the volume empty.
bootstrap_with_authentication() {
  local work=$volume/bootstrapping password=--no-password flags=() flag pid
  local ctl=(env --ignore-environment "PATH=$PATH" placement-ctl)
  [[ -z ${MEMBER_ADMIN_PASSWORD_FILE:-} ]] || password=--new-password-file=$MEMBER_ADMIN_PASSWORD_FILE
  for flag; do
    [[ $flag == --tls-* ]] || flags+=("$flag")
  done
  rm -rf "$work"
  (
    # The certificates do not name the loopback address.
    unset "${!PLACEMENT_CENTER_TLS_@}"
    PLACEMENT_CENTER_ADDR=127.0.0.1 PLACEMENT_CENTER_DATA_PATH=$work exec placement-center --conf "$settings" "${flags[@]}"
  ) &
  pid=$!
  until [[ $(readiness_of 127.0.0.1) == ok ]]; do
    kill -0 $pid 2>/dev/null || fail $FAILED "the server exited before authentication was enabled"
    sleep 1
  done
  "${ctl[@]}" user add "$MEMBER_ADMIN" "$password"
  "${ctl[@]}" user grant "$MEMBER_ADMIN" root
  # Authentication needs a user of this name.
  if [[ $MEMBER_ADMIN != root ]]; then
    "${ctl[@]}" user add root "$password"
    "${ctl[@]}" user grant root root
  fi
  "${ctl[@]}" access restrict --yes
  kill -TERM $pid
  wait $pid
  mv --no-target-directory "$work" "$data"
  sync "$volume"
}

# Waits until the server can join a cluster, may bootstrap one, or has been given a restored data directory.
# A rejected directory stays in place until a cluster serves without it.
await_cluster() {
  local was_empty=false
  if is_empty; then
    was_empty=true
    # On a port of the server, so the two can never run together.
    start_responder $METRICS_PORT "$(empty_notice "$host")"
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
      stop_responder
      [[ -z ${MEMBER_ADMIN:-} ]] || bootstrap_with_authentication "$@"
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
  if ((${#unresolved[@]} > 0)) && ! resolves "$host"; then
    echo "these names do not resolve: $host ${unresolved[*]}; if that lasts, check DNS and clusterDomain (MEMBER_DOMAIN)"
  elif ((${#undecided[@]} > 0)); then
    echo "no member serves, and these may have data: ${undecided[*]}${unresolved[*]:+; not in DNS: ${unresolved[*]}}"
  elif ! is_empty; then
    echo "no member serves, and the data on this volume was rejected or has no identity"
  elif $may_bootstrap; then
    echo "every volume is empty, and $set_name-0 bootstraps the cluster"
  else
    echo "every volume is empty, and bootstrapping is turned off"
  fi
}

# The voters' hosts, one on each line.
list_voters() {
  timeout 3 placement-ctl --endpoint "$host:$GRPC_PORT" --output json member list 2>/dev/null |
    jq --exit-status --raw-output '.members[] | select(.role != "learner") | .peer_address | split(":")[0]'
}

# may_stop VOTER... Whether the others are a quorum, or the whole set is being stopped.
may_stop() {
  local quorum=$(($# / 2 + 1)) staying=0 stopping=1 later=0 voter
  for voter; do
    [[ $voter != "$host" && $(readiness_of "$voter") == ok ]] || continue
    if [[ $(get "$voter:$NOTICE_PORT") == "$voter is stopping" ]]; then
      ((stopping += 1))
      # The highest ordinal goes first.
      [[ $voter > $host ]] || ((later += 1))
    else
      ((staying += 1))
    fi
  done
  (($# > 1 && staying + later < quorum)) || return 0
  ((staying == 0)) || return 1
  # Every ready member is stopping. That is meant, unless the set shrinks to one, which the chart announces in DNS.
  if ((stopping >= quorum)) && ! resolves "$set_name-single.${host#*.*.}"; then
    return 0
  fi
  # An uninstall deletes the names, so the members cannot ask each other. A DNS outage is not taken for that.
  ! resolves "$host" && domain_resolves
}

# prune_surplus VOTER... Removes those that a scale-down left behind. The chart's Job does that too, but `helm --wait`
# and Argo CD start it only after the update that this member is holding up.
prune_surplus() {
  local last
  last=$(timeout 3 getent ahosts "$set_name-last.${host#*.*.}") || return 0
  [[ $last =~ \ "$set_name"-([0-8])\. ]] || return 0
  last=${BASH_REMATCH[1]}
  [[ $* =~ "$set_name"-[$((last + 1))-9]\. ]] || return 0
  # The Service leads nowhere if every ready pod is terminating.
  timeout $ELECTION_SECONDS placement-prune "$set_name" $((last + 1)) --endpoint "$host:$GRPC_PORT" || true
}

# Keeps the server running while the quorum depends on it. The StatefulSet controller ignores the disruption budget,
# and deletes a ready pod even if one with a lower ordinal is down.
await_safe_stop() {
  local voters=("$host" "${others[@]}") listed ready_at=$SECONDS safe_since=''
  start_responder $NOTICE_PORT "$host is stopping"
  while ((stop_signals == 1)) && kill -0 "$server" 2>/dev/null; do
    if listed=$(list_voters); then
      mapfile -t voters <<<"$listed"
    fi
    if may_stop "${voters[@]}"; then
      ready_at=$SECONDS safe_since=${safe_since:-$SECONDS}
      ((SECONDS - safe_since < SETTLE_SECONDS)) || break
    elif [[ $(readiness_of 127.0.0.1) == ok ]]; then
      report "not stopping until the other members are a quorum; a second SIGTERM overrides this"
      prune_surplus "${voters[@]}"
      ready_at=$SECONDS safe_since=''
    else
      safe_since=''
      ((SECONDS - ready_at < ELECTION_SECONDS)) || break
    fi
    sleep 1
  done
}

stop_server() {
  if $is_guarded && ((stop_signals == 1)); then
    await_safe_stop
    # The pod's grace period is too long to end a server that hangs.
    (sleep $SHUTDOWN_SECONDS && kill -KILL "$server") &
  fi
  kill -TERM "$server" 2>/dev/null || true
}

stop() {
  stop_signals=$((stop_signals + 1)) was_signalled=true
  if [[ -z $server ]]; then
    stop_responder
    exit 0
  fi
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
    ((stop_signals == 0)) || stop_server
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
  [[ $host != *.svc.* ]] || domain_resolves || say "names in ${host#*.svc.} do not resolve; check DNS and clusterDomain"
  if ! has_identity; then
    # Report a bad configuration now, not after the wait.
    placement-center --check-config "$@" >/dev/null
    await_cluster "$@"
  fi
  while true; do
    serve "$@"
    if ((stop_signals > 0)); then
      exit "$status"
    elif ((status == NO_MEMBER)) || { ((status == FAILED)) && ! has_identity; }; then
      # Rejected, or the join failed. The pause also makes the next id a new one.
      sleep 2
      await_cluster "$@"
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
  while survey && [[ -z $ready ]] && ((${#undecided[@]} > 0 && SECONDS < DISCOVERY_SECONDS)); do
    report "waiting: $(obstacle)"
    sleep 1
  done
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
