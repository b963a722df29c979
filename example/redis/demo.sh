#!/usr/bin/env bash
# Local demo: a three-member center, and three Redis servers under placement-agent in three racks.
# Usage: example/redis/demo.sh start|stop | redis N RACK | stop N | kill N
#   start: start everything with empty data   redis: start or restart instance N, on port 7000 + N
#   stop N: controlled shutdown, which first moves the primary   kill N: kill -9 of the agent, and so of its Redis
# All files are kept under run/demo-redis. BIN, CTL and AGENT override the binaries.
set -euo pipefail
cd "$(dirname "$0")/../.."

source bin/demo-agents.sh redis
client="bin/python.sh python example/redis/client.py"

address() {
    echo "127.0.0.1:$((7000 + $1))"
}

start() {
    start_fleet
    retry "$ctl" group create cache --shards 1 --replicas 3 --strictness strict
    # Replace a lost instance after 20 seconds instead of ten minutes.
    "$ctl" cluster limits --replace-after 20s >/dev/null
    cat <<END

Three placement centers and three Redis servers are running. Write and confirm keys until Ctrl-C:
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
docs/redis.md explains what happens. Stop it all with: make demo-redis-stop
END
}

main "$@"
