#!/usr/bin/env bash
# Cluster control to be tried: three placement centers and six example brokers in three racks, on this machine.
# Usage: bin/demo.sh start|stop | broker N RACK | stop N | kill N
#   start: everything, from nothing   broker: the example broker N, for the first time or again
#   stop N: asks it to stop, which first moves what it leads   kill N: kill -9
# SHARDS (default: 1000) is the size of the group that start makes. Everything is kept below run/demo.
set -euo pipefail
cd "$(dirname "$0")/.."

target=${CARGO_TARGET_DIR:-target}/release
broker=${BROKER:-$target/examples/broker}
ctl=${CTL:-$target/placement-ctl}
demo=run/demo
group=orders
racks=(a b c a b c)
export RUN_DIR=$demo DATA_DIR=$demo/data LOG_DIR=$demo/logs

usage() {
    sed -n 's/^# Usage: /usage: /p' "$0" >&2
    exit 2
}

pid_file() {
    echo "$demo/broker$1.pid"
}

# After a crash the number may belong to another process: only one that bears our name counts.
runs() {
    [[ -s $(pid_file "$1") && $(cat "/proc/$(<"$(pid_file "$1")")/comm" 2>/dev/null) == broker ]]
}

start_broker() {
    local node=$1 rack=$2
    if runs "$node"; then
        echo "demo.sh: broker $node runs already" >&2
        return 1
    fi
    nohup "$broker" serve --node "$node" --rack "$rack" --listen "127.0.0.1:$((9200 + node))" \
        --data "$demo/broker$node" >>"$demo/broker$node.out" 2>&1 </dev/null &
    echo $! >"$(pid_file "$node")"
    echo "broker $node in rack $rack: pid $!, output in $demo/broker$node.out"
}

start() {
    if [[ ! -x $broker ]]; then
        echo "demo.sh: there is no $broker; make demo builds it" >&2
        exit 1
    fi
    local file
    for file in "$demo"/broker*.pid "$demo"/node*/placement-center.pid; do
        if [[ -e $file ]]; then
            echo "demo.sh: there is $file: a demo runs, make demo-stop ends it" >&2
            exit 1
        fi
    done
    # Every demo starts with an empty center and empty brokers.
    rm -rf "$demo"
    mkdir -p "$demo"
    bin/cluster.sh start >"$demo/cluster.out" || {
        cat "$demo/cluster.out"
        exit 1
    }
    local index
    for index in "${!racks[@]}"; do
        start_broker "$((index + 1))" "${racks[$index]}"
    done
    "$broker" create --group "$group" --shards "${SHARDS:-1000}" --brokers "${#racks[@]}"
    cat <<END

Three placement centers and ${#racks[@]} brokers run. Write records, and note which were acknowledged, until Ctrl-C:
  $broker load --group $group --acknowledged $demo/acknowledged
Meanwhile, in another terminal:
  $ctl node list
  bin/demo.sh kill 3                       # after some 3 seconds its shards have other leaders
  $ctl shard explain $group/0
  bin/demo.sh broker 3 c                   # it comes back, catches up, and counts again
  bin/demo.sh broker 7 a; bin/demo.sh broker 8 b    # new ones: after 10 seconds they get their share
  $ctl plan list                # with the number of copies that have to move at least
  $ctl node drain 2             # everything moves away from it
  $ctl leader transfer          # the center gets another leader, whatever goes on
Was anything lost?
  $broker check --acknowledged $demo/acknowledged

See it in a browser: $(sed -n 's/^The console, in a browser: //p' "$demo/cluster.out")
docs/placement.md explains what happens. Stop it all with: make demo-stop
END
}

stop() {
    local file node failed=0
    for file in "$demo"/broker*.pid; do
        node=${file##*/broker}
        node=${node%.pid}
        if [[ -e $file ]] && runs "$node"; then
            kill -KILL "$(<"$file")"
        fi
        rm -f "$file"
    done
    bin/cluster.sh stop || failed=1
    echo "The demo is stopped. What it wrote is in $demo until the next one begins."
    return "$failed"
}

# Sends a signal to a broker and waits for its end.
end_broker() {
    local node=$1 signal=$2 pid tenths
    if ! runs "$node"; then
        echo "demo.sh: broker $node does not run" >&2
        exit 1
    fi
    pid=$(<"$(pid_file "$node")")
    kill -s "$signal" "$pid"
    for ((tenths = 0; tenths < 600; tenths++)); do
        if ! runs "$node"; then
            rm -f "$(pid_file "$node")"
            echo "broker $node has ended"
            return
        fi
        sleep 0.1
    done
    echo "demo.sh: broker $node, pid $pid, still runs; see $demo/broker$node.out" >&2
    exit 1
}

[[ $# -eq 1 || $# -ge 2 && $2 =~ ^[1-9][0-9]{0,3}$ ]] || usage
case $1/$# in
    start/1 | stop/1) "$1" ;;
    broker/3) start_broker "$2" "$3" ;;
    stop/2) end_broker "$2" TERM ;;
    kill/2) end_broker "$2" KILL ;;
    *) usage ;;
esac
