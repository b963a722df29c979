#!/usr/bin/env bash
# Local demo: a three-member center, and three Redis servers under placement-agent in three racks.
# Usage: example/redis/demo.sh start|stop | redis N RACK | stop N | kill N
#   start: start everything with empty data, and show one failover
#   redis: start or restart instance N, on port 7000 + N
#   stop N: controlled shutdown, which first moves the primary   kill N: kill -9 of the agent, and so of its Redis
# All files are kept under run/demo-redis. BIN, CTL and AGENT override the binaries.
set -euo pipefail
cd "$(dirname "$0")/../.."

source bin/demo-agents.sh redis
client="bin/python.sh python example/redis/client.py"

address() {
    echo "127.0.0.1:$((7000 + $1))"
}

confirmed() {
    wc -l <"$demo/confirmed"
}

has_confirmed() {
    (($(confirmed) >= $1))
}

# Kills the primary under a writing client, checks the confirmed writes, and brings the instance back.
show_failover() (
    racks=(- a b c)
    retry "$ctl" cluster health --check
    touch "$demo/confirmed"
    printf '\nA client writes, and the primary is killed:\n'
    $client load "$demo/confirmed" &
    writer=$!
    trap 'kill $writer' EXIT
    retry has_confirmed 50
    primary=$($client primary)
    node=$((${primary##*:} - 7000))
    end_agent "$node" KILL
    retry has_confirmed $(($(confirmed) + 50))
    $client check "$demo/confirmed"
    start_agent "$node" "${racks[node]}"
    retry all_serve
)

start() {
    start_fleet
    retry "$ctl" group create cache --shards 1 --replicas 3 --strictness strict
    # Replace a lost instance after 20 seconds instead of ten minutes.
    "$ctl" cluster limits --replace-after 20s >/dev/null
    show_failover
    cat <<END

Three members and three Redis servers are running. Write and confirm keys until Ctrl-C:
  $client load $demo/confirmed
Meanwhile, in another terminal:
  $ctl shard list    # the leader is the primary
  $self kill 1    # if it was the primary, another takes over after about 4 seconds
  $self redis 4 a    # replaces 1, once that has been away for 20 seconds
  $self redis 5 b
  $ctl broker drain 2    # moves its replica to 5
  $self stop 3    # hands over first
Was anything lost?
  $client check $demo/confirmed

See it in a browser: $(sed -n 's/^The console, in a browser: //p' "$demo/cluster.out")
docs/guides/hooks.md explains what happens. Stop it all with: make demo-redis-stop
END
}

main "$@"
