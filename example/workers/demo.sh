#!/usr/bin/env bash
# Local demo: a three-member center, and four workers of unequal size that share twelve jobs of unequal cost.
# Usage: example/workers/demo.sh start|stop | workers N CORES | stop N | kill N
#   start: start everything with empty data   workers: start worker N with a capacity of CORES
#   stop N: controlled shutdown   kill N: kill -9 of the agent, and so of its jobs
# All files are kept under run/demo-workers. BIN, CTL and AGENT override the binaries.
set -euo pipefail
cd "$(dirname "$0")/../.."

source bin/demo-agents.sh workers

# The jobs need 0.6 of these cores, so the best assignment has every worker at 60 %.
fleet=(0.3 0.3 0.2 0.2)
balanced_permille=690

start_agent() {
    run_agent "$1" "with $2 cores" --center 127.0.0.1:8871,127.0.0.1:8881,127.0.0.1:8891 --cluster worker:demo \
        --cpu "$2" --memory 1GiB -- example/workers/burn.py '{number}'
}

load_field() {
    "$ctl" load show -o json | python3 -c 'import json, sys; print(json.load(sys.stdin)[sys.argv[1]])' "$1"
}

start() {
    start_fleet
    retry "$ctl" group create jobs --shards 12 --mode assignment
    printf '\n%s\n' "Watch the console's Load page: http://127.0.0.1:8971/#/load"
    echo "Each worker starts with three jobs, whatever they cost. The first measurements take 20 seconds:"
    sleep 20
    "$ctl" load show
    local deadline=$((SECONDS + 120))
    until [[ $(load_field by_load) == True ]] && (($(load_field peak_permille) <= balanced_permille)); do
        ((SECONDS < deadline)) || fail "the load is not balanced after two minutes; see $ctl load show"
        sleep 2
    done
    printf '\n%s\n' "The center has moved the jobs by their measured load:"
    "$ctl" load show
    cat <<END

Try:
  $self workers 5 0.5    # a larger worker joins, and gets its share
  $self kill 1    # the others start its jobs after about 4 seconds
  $ctl restart start --wait

docs/guides/workers.md explains what happens. Stop it all with: make demo-workers-stop
END
}

main "$@"
