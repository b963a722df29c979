#!/usr/bin/env bash
# Starts, stops or shows the status of a local three-member cluster.
# Usage: bin/cluster.sh start|stop|status [N]    N: only the member of nodeN.toml (default: 1 to 3)
# RUN_DIR (default: run) gets a directory per member, with its pid file and output. Data and logs go where the files
# in config/cluster say, or into a directory per member under DATA_DIR and LOG_DIR. CONF_DIR overrides the location of
# node1.toml to node3.toml; BIN and CTL override the binaries. TLS=1 encrypts every port, with certificates in
# RUN_DIR/certs that are generated if missing.
set -euo pipefail
caller=$PWD
cd "$(dirname "$0")/.."

nodes=(1 2 3)
target=${CARGO_TARGET_DIR:-target}/release
export BIN=${BIN:-$target/placement-center}
ctl=${CTL:-$target/placement-ctl}

# Resolves a path against the caller's working directory, since this script changes directory.
from_caller() {
    case $1 in
        /*) echo "$1" ;;
        *) echo "$caller/$1" ;;
    esac
}
conf_dir=config/cluster
[[ -n ${CONF_DIR:-} ]] && conf_dir=$(from_caller "$CONF_DIR")
run_dir=run
[[ -n ${RUN_DIR:-} ]] && run_dir=$(from_caller "$RUN_DIR")

certs=$run_dir/certs
scheme=
if [[ -n ${TLS:-} ]]; then
    scheme=https://
    export PLACEMENT_CTL_CACERT=$certs/client-ca.crt
    export PLACEMENT_CTL_CERT=$certs/client-admin.crt PLACEMENT_CTL_KEY=$certs/client-admin.key
fi

usage() {
    sed -n 's/^# Usage: /usage: /p' "$0" >&2
    exit 2
}

# The value of a top-level key in a member's configuration file.
setting() {
    sed -n -e '/^\[/q' -e "s/^$2 *= *\"\{0,1\}\([^\"#]*[^\"# ]\).*/\1/p" "$conf_dir/node$1.toml"
}

addresses() {
    local port=$1 list=() node addr
    for node in "${nodes[@]}"; do
        addr=$(setting "$node" addr)
        list+=("$scheme${addr:-127.0.0.1}:$(setting "$node" "$port")")
    done
    local IFS=,
    echo "${list[*]}"
}

console() {
    local first
    first=$(addresses http_port)
    first=${first%%,*}
    echo "${scheme:-http://}${first#"$scheme"}/"
}

make_certificates() {
    local node
    [[ -e $certs/client-ca.crt ]] || "$ctl" cert init --dir "$certs"
    [[ -e $certs/client-admin.crt ]] || "$ctl" cert issue --dir "$certs" client admin
    for node in "$@"; do
        [[ -e $certs/node-$node.crt ]] || "$ctl" cert issue --dir "$certs" member "$node"
    done
}

start_node() {
    local flags=(--conf "$conf_dir/node$1.toml")
    if [[ -n ${TLS:-} ]]; then
        flags+=(--tls-cert "$certs/node-$1.crt" --tls-key "$certs/node-$1.key")
        flags+=(--tls-client-ca "$certs/client-ca.crt" --tls-client-crl "$certs/client-ca.crl")
        flags+=(--tls-peer-cert "$certs/node-$1-peer.crt" --tls-peer-key "$certs/node-$1-peer.key")
        flags+=(--tls-peer-ca "$certs/peer-ca.crt" --tls-peer-crl "$certs/peer-ca.crl")
    fi
    [[ -n ${DATA_DIR:-} ]] && flags+=(--data-path "$(from_caller "$DATA_DIR")/node$1")
    [[ -n ${LOG_DIR:-} ]] && flags+=(--log-path "$(from_caller "$LOG_DIR")/node$1")
    RUN_DIR=$run_dir/node$1 bin/start.sh "${flags[@]}"
}

# Start the members in parallel: none serves until a majority is running.
start() {
    local node jobs=() failed=0 shown=
    if [[ -n ${TLS:-} ]]; then
        make_certificates "$@" >/dev/null
        shown=" --cacert=$PLACEMENT_CTL_CACERT --cert=$PLACEMENT_CTL_CERT --key=$PLACEMENT_CTL_KEY"
    fi
    for node in "$@"; do
        (start_node "$node" 2>&1 | sed "s/^/node $node: /") &
        jobs+=("$!")
    done
    for job in "${jobs[@]}"; do
        wait "$job" || failed=1
    done
    if [[ $failed -ne 0 ]]; then
        echo "cluster.sh: not every node is serving; bin/cluster.sh stop stops the running ones" >&2
        exit 1
    fi
    [[ $# -eq ${#nodes[@]} ]] || return 0
    cat <<END
The cluster serves. Clients: $(addresses grpc_port)
  etcdctl$shown --endpoints=$(addresses grpc_port) endpoint status --write-out=table
  placement-ctl$shown --endpoint $(addresses grpc_port) member list
The console, in a browser: $(console)
Stop it with: make cluster-stop    (or bin/cluster.sh stop)
END
}

stop() {
    local node jobs=() failed=0
    for node in "$@"; do
        (RUN_DIR=$run_dir/node$node bin/stop.sh 2>&1 | sed "s/^/node $node: /") &
        jobs+=("$!")
    done
    for job in "${jobs[@]}"; do
        wait "$job" || failed=1
    done
    return "$failed"
}

# Prints whether each member is running, then the cluster status.
status() {
    local node pid running=0
    for node in "$@"; do
        pid=$(cat "$run_dir/node$node/placement-center.pid" 2>/dev/null || true)
        if [[ -n $pid && $(cat "/proc/$pid/comm" 2>/dev/null) == placement-cent* ]]; then
            echo "node $node: runs, pid $pid"
            running=1
        else
            echo "node $node: does not run"
        fi
    done
    [[ $running -eq 1 ]] || return 1
    "$ctl" --endpoint "$(addresses grpc_port)" --http-endpoint "$(addresses http_port)" status --all
}

[[ $# -ge 1 && $# -le 2 ]] || usage
if [[ $# -eq 2 ]]; then
    [[ $2 =~ ^[0-9]+$ && -f $conf_dir/node$2.toml ]] || usage
    chosen=("$2")
else
    chosen=("${nodes[@]}")
fi
case $1 in
    start | stop | status) "$1" "${chosen[@]}" ;;
    *) usage ;;
esac
