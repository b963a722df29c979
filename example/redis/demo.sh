#!/usr/bin/env bash
# Local demo: a three-member center, and three Redis servers under placement-agent in three racks.
# Usage: example/redis/demo.sh start|stop | redis N RACK | stop N | kill N
#   start: start everything with empty data   redis: start or restart instance N, on port 7000 + N
#   stop N: controlled shutdown, which first moves the primary   kill N: kill -9 of the agent, and so of its Redis
# All files are kept under run/demo-redis. BIN, CTL and AGENT override the binaries.
set -euo pipefail
cd "$(dirname "$0")/../.."

target=${CARGO_TARGET_DIR:-target}/release
agent=${AGENT:-$target/placement-agent}
ctl=${CTL:-$target/placement-ctl}
demo=run/demo-redis
self=example/redis/demo.sh
client="bin/python.sh python example/redis/client.py"
export RUN_DIR=$demo DATA_DIR=$demo/data LOG_DIR=$demo/logs

usage() {
    sed -n 's/^# Usage: /usage: /p' "$self" >&2
    exit 2
}

fail() {
    echo "demo.sh: $*" >&2
    exit 1
}

# After a crash the pid may belong to another process, so check the process name.
runs() {
    [[ -s $demo/redis$1.pid && $(cat "/proc/$(<"$demo/redis$1.pid")/comm" 2>/dev/null) == placement-agent ]]
}

start_redis() {
    local node=$1 rack=$2
    ! runs "$node" || fail "instance $node is already running"
    nohup "$agent" --conf example/redis/agent.toml --node "$node" --rack "$rack" \
        --address "127.0.0.1:$((7000 + node))" --data "$demo/redis$node" >>"$demo/redis$node.out" 2>&1 </dev/null &
    echo $! >"$demo/redis$node.pid"
    echo "Redis $node in rack $rack: port $((7000 + node)), agent's pid $!, output in $demo/redis$node.out"
}

start() {
    [[ -x $agent ]] || fail "$agent not found; make demo-redis builds it"
    local file tenths
    for file in "$demo"/redis*.pid "$demo"/node*/placement-center.pid; do
        [[ ! -e $file ]] || fail "$file exists: a demo is running; make demo-redis-stop stops it"
    done
    rm -rf "$demo"
    mkdir -p "$demo"
    bin/cluster.sh start >"$demo/cluster.out" || fail "$(<"$demo/cluster.out")"
    start_redis 1 a
    start_redis 2 b
    start_redis 3 c
    # Refused until all three serve.
    for ((tenths = 0; ; tenths++)); do
        "$ctl" group create cache --shards 1 --replicas 3 --strictness strict >"$demo/create.out" 2>&1 && break
        ((tenths < 300)) || fail "$(<"$demo/create.out"); see $demo/redis*.out"
        sleep 0.1
    done
    # Replace a lost instance after 20 seconds instead of ten minutes.
    curl --silent --show-error --fail --output /dev/null --request PUT --header 'content-type: application/json' \
        --data '{"node_in": 4, "node_out": 8, "rack_in": 32, "cluster": 128, "replace_after_ms": 20000,
            "operator_timeout_ms": 3600000}' http://127.0.0.1:8971/v1/clusters/redis:demo/limits
    cat <<END

Three placement centers and three Redis servers are running. Write and confirm keys until Ctrl-C:
  $client load $demo/confirmed
Meanwhile, in another terminal:
  $ctl shard list    # the leader is the primary
  $self kill 1    # if it was the primary, another takes over after about 4 seconds
  $self redis 4 a    # replaces 1, once that has been away for 20 seconds
  $self redis 5 b
  $ctl node drain 2    # moves its replica to 5
  $self stop 3    # hands over first
Was anything lost?
  $client check $demo/confirmed

See it in a browser: $(sed -n 's/^The console, in a browser: //p' "$demo/cluster.out")
docs/redis.md explains what happens. Stop it all with: make demo-redis-stop
END
}

# Sends a signal to an agent and waits for it to exit.
end_redis() {
    local node=$1 signal=$2 tenths
    runs "$node" || fail "instance $node is not running"
    kill -s "$signal" "$(<"$demo/redis$node.pid")"
    for ((tenths = 0; tenths < 300; tenths++)); do
        if ! runs "$node"; then
            rm "$demo/redis$node.pid"
            echo "instance $node has exited"
            return
        fi
        sleep 0.1
    done
    fail "instance $node is still running; see $demo/redis$node.out"
}

stop() {
    local file node
    for file in "$demo"/redis*.pid; do
        node=$(basename "$file" .pid)
        if runs "${node#redis}"; then
            kill -KILL "$(<"$file")"
        fi
        rm -f "$file"
    done
    bin/cluster.sh stop
    echo "The demo is stopped. Its files stay in $demo until the next start."
}

[[ $# -eq 1 || $# -ge 2 && $2 =~ ^[1-9][0-9]{0,2}$ ]] || usage
case $1/$# in
    start/1 | stop/1) "$1" ;;
    redis/3) start_redis "$2" "$3" ;;
    stop/2) end_redis "$2" TERM ;;
    kill/2) end_redis "$2" KILL ;;
    *) usage ;;
esac
