#!/usr/bin/env bash
# Local demo: a center of one member, and three brokers that speak Kafka's protocol on 127.0.0.1:9092 to 9094.
# Usage: example/kafka/demo.sh start|stop | kafka N RACK | stop N | kill N
#   start: start everything with empty data   kafka: start or restart broker N
#   stop N: controlled shutdown   kill N: kill -9
# All files are kept under run/demo-kafka. BIN, CTL and KAFKA override the binaries.
set -euo pipefail
cd "$(dirname "$0")/../.."

AGENT=${KAFKA:-${CARGO_TARGET_DIR:-target}/kafka/release/kafka-example}
source bin/demo-agents.sh kafka
process=kafka-example

start_center() {
    "$ctl" local start --members 1 --folder "$demo" --program "${BIN:-$(bin/program.sh placement-center)}"
}

stop_center() {
    "$ctl" local stop --folder "$demo"
}

start_agent() {
    local address=127.0.0.1:$((9091 + $1))
    run_agent "$1" "in rack $2: $address" --node "$1" --rack "$2" --data "$demo/kafka$1" \
        --listen "$address" --replication "127.0.0.1:$((19091 + $1))"
}

start() {
    start_fleet
    retry "$ctl" group show __consumer_offsets
    # A broker closes connections until it has its lease.
    retry kcat -b 127.0.0.1:9092 -L
    cat <<END

Three Kafka brokers are running. The first write creates its topic:
  echo hello | kcat -b 127.0.0.1:9092 -P -t news
  kcat -b 127.0.0.1:9092 -C -t news -e
  kcat -b 127.0.0.1:9092 -L -t news
  $self kill 2    # the others take over at once
  kcat -b 127.0.0.1:9092 -X auto.offset.reset=earliest -e -G readers news
  $ctl shard list
  $self kafka 2 b    # starts it again

docs/guides/kafka.md explains the example. Stop it all with: make demo-kafka-stop
END
}

main "$@"
