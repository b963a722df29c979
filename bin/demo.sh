#!/usr/bin/env bash
# Local placement demo: a three-member center and six example brokers in three racks.
# Usage: bin/demo.sh start|stop|elastic | broker N RACK | stop N | kill N | fill N
#   start: start everything with empty data   broker: start or restart example broker N
#   stop N: controlled shutdown, which first moves its leaderships   kill N: kill -9
#   fill N: write a file that takes the disk of broker N above the high watermark
#   elastic: let a topic grow and shrink with its load while a broker is killed, and check the order of its keys
# SHARDS (default: 1000) is the size of the group that start creates. All files are kept under run/demo.
set -euo pipefail
cd "$(dirname "$0")/.."

broker=${BROKER:-$(bin/program.sh examples/broker)}
ctl=${CTL:-$(bin/program.sh placement-ctl)}
demo=run/demo
group=orders
racks=(a b c a b c)
# Small capacities, so that a thousand records a second load the brokers visibly.
disk_mib=64
capacities=(--disk-mib "$disk_mib" --network-kib 48 --requests 300)
export RUN_DIR=$demo DATA_DIR=$demo/data LOG_DIR=$demo/logs

usage() {
    sed -n 's/^# Usage: /usage: /p' "$0" >&2
    exit 2
}

pid_file() {
    echo "$demo/broker$1.pid"
}

# After a crash the pid may belong to another process, so check the process name.
runs() {
    [[ -s $(pid_file "$1") && $(cat "/proc/$(<"$(pid_file "$1")")/comm" 2>/dev/null) == broker ]]
}

start_broker() {
    local node=$1 rack=$2
    if runs "$node"; then
        echo "demo.sh: broker $node is already running" >&2
        return 1
    fi
    nohup "$broker" serve --node "$node" --rack "$rack" --listen "127.0.0.1:$((9200 + node))" \
        --data "$demo/broker$node" --fail-over-fast "${capacities[@]}" \
        >>"$demo/broker$node.out" 2>&1 </dev/null &
    echo $! >"$(pid_file "$node")"
    echo "broker $node in rack $rack: pid $!, output in $demo/broker$node.out"
}

start() {
    if [[ ! -x $broker ]]; then
        echo "demo.sh: $broker not found; make demo builds it" >&2
        exit 1
    fi
    local file
    for file in "$demo"/broker*.pid "$demo"/node*/placement-center.pid; do
        if [[ -e $file ]]; then
            echo "demo.sh: $file exists: a demo is running; make demo-stop stops it" >&2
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
    # About 12 MiB of records, so that moving replicas can relieve a full disk.
    local shards=${SHARDS:-1000}
    "$broker" create --group "$group" --shards "$shards" --brokers "${#racks[@]}" \
        --prefill-kib "$((shards > 48 ? 12288 / shards : 255))"
    cat <<END

Three placement centers and ${#racks[@]} brokers are running. Write records, most of them to a few shards, and
track acknowledgements until Ctrl-C:
  $broker load --group $group --rate 1000 --skew 1 --acknowledged $demo/acknowledged
Meanwhile, in another terminal:
  $ctl broker list
  $ctl load show                # uneven at first, and even within a minute
  bin/demo.sh kill 3                       # its shards fail over at once
  $ctl shard explain $group/0
  bin/demo.sh broker 3 c                   # it restarts, catches up and rejoins the ISR
  bin/demo.sh broker 7 a; bin/demo.sh broker 8 b    # new brokers get shards within a minute
  $ctl plan list                # plan show N has the lower bound and the predicted load
  bin/demo.sh fill 1                       # its disk fills up, and replicas move away
  $ctl broker drain 2             # moves all its replicas away
  $ctl leader transfer          # changes the center's leader, even during moves
Was anything lost?
  $broker check --acknowledged $demo/acknowledged
Watch a topic split and merge with its load, in about two minutes:
  bin/demo.sh elastic

See it in a browser: $(sed -n 's/^The console, in a browser: //p' "$demo/cluster.out")
docs/reference/placement.md and docs/reference/load-balancing.md explain what happens. Stop it all with: make demo-stop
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
    echo "The demo is stopped. Its files stay in $demo until the next start."
    return "$failed"
}

# Sends a signal to a broker and waits for it to exit.
end_broker() {
    local node=$1 signal=$2 pid tenths
    if ! runs "$node"; then
        echo "demo.sh: broker $node is not running" >&2
        exit 1
    fi
    pid=$(<"$(pid_file "$node")")
    kill -s "$signal" "$pid"
    for ((tenths = 0; tenths < 600; tenths++)); do
        if ! runs "$node"; then
            rm -f "$(pid_file "$node")"
            echo "broker $node has exited"
            return
        fi
        sleep 0.1
    done
    echo "demo.sh: broker $node, pid $pid, is still running; see $demo/broker$node.out" >&2
    exit 1
}

# Writes a file that takes 91 % of the disk together with the replicas.
fill() {
    local node=$1 used
    used=$("$ctl" load show | awk -v node="$node" '$1 == node { print int($3); exit }')
    if [[ -z $used || -e $demo/broker$node/filler ]]; then
        echo "demo.sh: broker $node reports no load, or $demo/broker$node/filler exists" >&2
        exit 1
    fi
    head -c "$((disk_mib * 1024 * 1024 * (used < 91 ? 91 - used : 0) / 100))" /dev/zero >"$demo/broker$node/filler"
    echo "the disk of broker $node is 91 % full; remove $demo/broker$node/filler to free it"
}

# await SECONDS COMMAND...
await() {
    local deadline=$((SECONDS + $1))
    while ((SECONDS < deadline)); do
        "${@:2}" 2>/dev/null && return
        sleep 1
    done
    echo "demo.sh: still waiting for: ${*:2}" >&2
    "${@:2}"
}

has_open_shards() {
    (($("$ctl" shard list --group "$1" | grep -cwE 'open|sealing') == $2))
}

# load_until TOPIC RATE SHARDS
load_until() {
    echo "writing $2 records a second until $1 has $3 open shards"
    "$broker" load --group "$1" --rate "$2" --acknowledged "$demo/$1.part" &
    await 300 has_open_shards "$1" "$3"
    kill $!
    wait $!
    cat "$demo/$1.part" >>"$demo/$1.acknowledged"
    "$ctl" shard list --group "$1"
}

elastic() {
    local topic=events-$$ victim=3
    trap 'jobs -pr | xargs -r kill' EXIT
    "$ctl" group create "$topic" --shards 1 --elastic --target-rate 2KiB --max-shards 8 --merge-after 10s
    for _ in 1 2; do
        "$broker" consume --group "$topic" --name billing --consumed "$demo/$topic.consumed" &
    done
    load_until "$topic" 150 4
    end_broker "$victim" KILL
    load_until "$topic" 350 8
    "$ctl" group update "$topic" --min-shards 2
    load_until "$topic" 20 2
    await 60 "$broker" check --acknowledged "$demo/$topic.acknowledged" --consumed "$demo/$topic.consumed"
    # In a subshell, so that it outlasts the trap.
    (start_broker "$victim" "${racks[victim - 1]}")
}

[[ $# -eq 1 || $# -ge 2 && $2 =~ ^[1-9][0-9]{0,3}$ ]] || usage
case $1/$# in
    start/1 | stop/1 | elastic/1) "$1" ;;
    broker/3) start_broker "$2" "$3" ;;
    stop/2) end_broker "$2" TERM ;;
    kill/2) end_broker "$2" KILL ;;
    fill/2) fill "$2" ;;
    *) usage ;;
esac
