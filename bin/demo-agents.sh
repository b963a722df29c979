#!/usr/bin/env bash
# Shared by the demos that run an example under placement-agent. Source it in the root of the repository, with the
# example's name as the argument. The demo defines `start`, its usage line, and `address N` or its own `start_agent`.
set -euo pipefail

name=$1
agent=${AGENT:-$(bin/program.sh placement-agent)}
ctl=${CTL:-$(bin/program.sh placement-ctl)}
demo=run/demo-$name
process=placement-agent
self=example/$name/demo.sh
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
    [[ -s $demo/$name$1.pid && $(cat "/proc/$(<"$demo/$name$1.pid")/comm" 2>/dev/null) == "$process" ]]
}

# The second argument of start_agent, for each agent that the demo starts with.
fleet=(a b c)

start_agent() {
    run_agent "$1" "in rack $2: $(address "$1")" --conf "example/$name/agent.toml" --node "$1" --rack "$2" \
        --address "$(address "$1")" --data "$demo/$name$1"
}

# Usage: run_agent N DESCRIPTION FLAG...
run_agent() {
    local node=$1 description=$2
    ! runs "$node" || fail "instance $node is already running"
    nohup "$agent" "${@:3}" >>"$demo/$name$node.out" 2>&1 </dev/null &
    echo $! >"$demo/$name$node.pid"
    # Or the shell would report its kill.
    disown
    echo "instance $node $description, pid $! of $process, output in $demo/$name$node.out"
}

# Repeats a command until it succeeds, for half a minute.
retry() {
    local tenths
    for ((tenths = 0; tenths < 300; tenths++)); do
        "$@" >"$demo/retry.out" 2>&1 && return
        sleep 0.1
    done
    fail "$* has not succeeded: $(<"$demo/retry.out"); see $demo/$name*.out"
}

all_serve() {
    [[ $("$ctl" broker list | grep -c ' serving ') == "${#fleet[@]}" ]]
}

start_center() {
    bin/cluster.sh start
}

stop_center() {
    bin/cluster.sh stop
}

# Starts the center and the agents with empty data.
start_fleet() {
    [[ -x $agent ]] || fail "$agent not found; make demo-$name builds it"
    local file index
    for file in "$demo/$name"*.pid "$demo"/node*/placement-center.pid; do
        [[ ! -e $file ]] || fail "$file exists: a demo is running; make demo-$name-stop stops it"
    done
    rm -rf "$demo"
    mkdir -p "$demo"
    start_center >"$demo/cluster.out" || fail "$(<"$demo/cluster.out")"
    for index in "${!fleet[@]}"; do
        start_agent $((index + 1)) "${fleet[index]}"
    done
    retry all_serve
}

# Sends a signal to an agent and waits for it to exit.
end_agent() {
    local node=$1 signal=$2 tenths
    runs "$node" || fail "instance $node is not running"
    kill -s "$signal" "$(<"$demo/$name$node.pid")"
    for ((tenths = 0; tenths < 300; tenths++)); do
        if ! runs "$node"; then
            rm "$demo/$name$node.pid"
            echo "instance $node has exited"
            return
        fi
        sleep 0.1
    done
    fail "instance $node is still running; see $demo/$name$node.out"
}

stop() {
    local file node
    for file in "$demo/$name"*.pid; do
        node=$(basename "$file" .pid)
        if runs "${node#"$name"}"; then
            kill -KILL "$(<"$file")"
        fi
        rm -f "$file"
    done
    stop_center
    echo "The demo is stopped. Its files stay in $demo until the next start."
}

main() {
    [[ $# -eq 1 || $# -ge 2 && $2 =~ ^[1-9][0-9]{0,2}$ ]] || usage
    case $1/$# in
        start/1 | stop/1) "$1" ;;
        "$name/3") start_agent "$2" "$3" ;;
        stop/2) end_agent "$2" TERM ;;
        kill/2) end_agent "$2" KILL ;;
        *) usage ;;
    esac
}
