#!/usr/bin/env bash
# Local demo: a three-member center, and three agents that run one Mosquitto for each of six shards.
# Usage: example/mqtt/demo.sh start|stop | mqtt N RACK | stop N | kill N
#   start: start everything with empty data   mqtt: start or restart agent N
#   stop N: controlled shutdown   kill N: kill -9 of the agent, and so of its Mosquitto processes
# All files are kept under run/demo-mqtt. BIN, CTL and AGENT override the binaries.
set -euo pipefail
cd "$(dirname "$0")/../.."

source bin/demo-agents.sh mqtt

address() {
    echo 127.0.0.1:18830-18899
}

all_ready() {
    [[ $("$ctl" shard list | grep -c ' ready') == 6 ]]
}

start() {
    start_fleet
    retry "$ctl" group create topics --shards 6 --mode assignment
    retry all_ready
    cat <<END

Six Mosquitto processes are running. The topic news is at $("$ctl" locate topics news). Subscribe until Ctrl-C:
  example/mqtt/client.sh sub news
Meanwhile, in another terminal:
  example/mqtt/client.sh pub news -m hello
  $ctl locate topics news -o json    # "leader" is its agent
  $self kill 1    # another agent starts its shards after about 4 seconds
  example/mqtt/client.sh pub news -m again

Queued and retained messages do not move with a shard: they are lost.
docs/reference/lookup.md explains what happens. Stop it all with: make demo-mqtt-stop
END
}

main "$@"
