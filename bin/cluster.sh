#!/usr/bin/env bash
# Runs `placement-ctl local` with the members of config/cluster.
# Usage: bin/cluster.sh start|stop|status [N]    N: only the member of nodeN.toml (default: 1 to 3)
# RUN_DIR is its --folder. DATA_DIR and LOG_DIR get a directory per member in place of that folder. CONF_DIR has other
# files node1.toml to node3.toml, whose paths then apply. BIN and CTL override the binaries. TLS=1 encrypts every port,
# with certificates in RUN_DIR/certs that are generated if missing.
set -euo pipefail
caller=$PWD
cd "$(dirname "$0")/.."

nodes=(1 2 3)
export BIN=${BIN:-$(bin/program.sh placement-center)}
ctl=${CTL:-$(bin/program.sh placement-ctl)}

# Resolves a path against the caller's working directory, since this script changes directory.
from_caller() {
    case $1 in
        /*) echo "$1" ;;
        *) echo "$caller/$1" ;;
    esac
}
conf_dir=config/cluster
[[ -n ${CONF_DIR:-} ]] && conf_dir=$(from_caller "$CONF_DIR")
run_dir=${XDG_STATE_HOME:-${HOME:-}/.local/state}/placement-ctl/cluster
# Data at the path of config/cluster stays in use.
[[ -d run/node1/data ]] && run_dir=run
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

start() {
    local id='{member}' shown='' data=${DATA_DIR:-} logs=${LOG_DIR:-}
    local flags=(--conf "$conf_dir/node$id.toml")
    if [[ -n ${TLS:-} ]]; then
        make_certificates "$@" >/dev/null
        shown=" --cacert=$PLACEMENT_CTL_CACERT --cert=$PLACEMENT_CTL_CERT --key=$PLACEMENT_CTL_KEY"
        flags+=(--tls-cert "$certs/node-$id.crt" --tls-key "$certs/node-$id.key")
        flags+=(--tls-client-ca "$certs/client-ca.crt" --tls-client-crl "$certs/client-ca.crl")
        flags+=(--tls-peer-cert "$certs/node-$id-peer.crt" --tls-peer-key "$certs/node-$id-peer.key")
        flags+=(--tls-peer-ca "$certs/peer-ca.crt" --tls-peer-crl "$certs/peer-ca.crl")
    fi
    [[ -z $data ]] || flags+=(--data-path "$(from_caller "$data")/node$id")
    [[ -z $logs ]] || flags+=(--log-path "$(from_caller "$logs")/node$id")
    if [[ -z ${CONF_DIR:-} && ! -d run/node1/data ]]; then
        [[ -n $data ]] || flags+=(--data-path "$run_dir/node$id/data")
        [[ -n $logs ]] || flags+=(--log-path "$run_dir/node$id/logs")
    fi
    "$ctl" local start --folder "$run_dir" --program "$BIN" "${only[@]:---members=3}" -- "${flags[@]}" | sed '/^Running/d'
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
    "$ctl" local stop --folder "$run_dir" ${only[@]+"${only[@]}"}
}

status() {
    "$ctl" local status --folder "$run_dir" ${only[@]+"${only[@]}"}
    echo
    "$ctl" --endpoint "$(addresses grpc_port)" --http-endpoint "$(addresses http_port)" status --all
}

[[ $# -ge 1 && $# -le 2 ]] || usage
if ! command -v "$ctl" >/dev/null; then
    echo "cluster.sh: $ctl not found; make cluster builds it" >&2
    exit 1
fi
if [[ $# -eq 2 ]]; then
    [[ $2 =~ ^[0-9]+$ && -f $conf_dir/node$2.toml ]] || usage
    chosen=("$2") only=("--member=$2")
else
    chosen=("${nodes[@]}") only=()
fi
case $1 in
    start | stop | status) "$1" "${chosen[@]}" ;;
    *) usage ;;
esac
