#!/bin/bash
# Runs the sample configurations, examples and manual of a release against this build, each part in namespaces that
# keep its ports and processes apart. BINARIES must have the examples that examples.sh compiles.
# Usage: bin/python.sh tests/release/samples.sh COMMIT BINARIES [PART...]
set -euo pipefail

self=$(realpath "$0")
pins=$(dirname "$self")
part_seconds=600
retry_seconds=90

retry() {
  local deadline=$((SECONDS + retry_seconds))
  until "$@"; do
    ((SECONDS < deadline)) || return
    sleep 0.5
  done
}

# page NAME [NUMBER...]: runs these shell blocks of a page of the manual, or all. Those marked "by hand" do not count.
page() {
  local commands
  commands=$(awk -v numbers="${*:2}" '
    /^ *```/ { runs = 0 }
    runs
    /^ *```sh$/ && last !~ /<!-- by hand/ { runs = numbers == "" || index(" " numbers " ", " " (++count) " ") }
    NF { last = $0 }' "$(find README.md docs -name "$1.md" -print -quit)")
  eval "${commands:?$1 has no such block}"
}

readme() {
  bin/start.sh
  page README
  kv_quickstart http://127.0.0.1:8871
  bin/stop.sh
  replicated_counter
}

manual() {
  # Job numbers, as in an interactive shell.
  set -m
  # shellcheck source=/dev/null
  source "$pins/$commit/manual.sh"
}

demo() {
  SHARDS=12 bin/demo.sh start
  broker load --group orders --seconds 3 --acknowledged acknowledged
  bin/demo.sh kill 3
  broker check --acknowledged acknowledged
  bin/demo.sh stop
}

tls() {
  local action
  for action in start status stop; do
    TLS=1 bin/cluster.sh $action
  done
}

# works CLUSTER COMMAND...: the command gets a shard, and prints its name.
works() {
  "${@:2}" >"$1.out" 2>&1 &
  retry placement-ctl --cluster "$1" group create jobs --shards 1 --mode assignment
  retry grep -q jobs "$1.out"
}

agent() {
  page workers
  bin/start.sh
  cp worker.sh config
  works worker:main placement-agent --conf config/placement-agent.toml --data "$PWD/agent"
  retry grep -q jobs/0 config/work.log
}

workers() {
  bin/start.sh
  works example:workers assignment_worker 127.0.0.1:8871 1
  works worker:main python example/python/worker.py --node 1
}

has_confirmed() {
  (($(wc -l <confirmed) >= $1))
}

redis() {
  local primary
  example/redis/demo.sh start
  retry placement-ctl cluster health --check
  touch confirmed
  python example/redis/client.py load confirmed &
  retry has_confirmed 20
  primary=$(python example/redis/client.py primary)
  example/redis/demo.sh kill "${primary: -1}"
  retry has_confirmed $(($(wc -l <confirmed) + 20))
  python example/redis/client.py check confirmed
}

mqtt() {
  example/mqtt/demo.sh start
  retry example/mqtt/client.sh pub news -m hello --retain
  [[ $(example/mqtt/client.sh sub news -C 1) == hello ]]
}

postgres() {
  # This machine may have no such user.
  sed -i '/^user = /d' example/postgres/agent.toml
  placement-agent --conf example/postgres/agent.toml --node 1 --data "$PWD/agent" --address 127.0.0.1:5432 --check-config
}

# Unpacks the release into the working directory, with this build where its scripts expect their own.
unpack() {
  local example
  git -C "$pins/../.." archive "$commit" README.md bin config docs example src/protocol/proto | tar --extract
  mkdir -p target/release/examples
  ln -s "$binaries"/placement-{agent,center,ctl} target/release
  for example in "$binaries"/examples/*-"$commit"; do
    ln -s "$example" "target/release/examples/$(basename "$example" "-$commit")"
  done
  # The Python environment is active already.
  printf '#!/bin/sh\nexec "$@"\n' >bin/python.sh
  unset CARGO_TARGET_DIR XDG_CONFIG_HOME XDG_STATE_HOME "${!PLACEMENT_@}"
  export HOME=$PWD PATH=$PWD/target/release:$PWD/target/release/examples:$PATH
}

if [[ $# -lt 2 ]]; then
  sed -n 's/^# Usage: /usage: /p' "$0" >&2
  exit 2
fi
commit=$1
binaries=$(realpath "$2")
PATH=$PATH:/usr/sbin:/sbin

if [[ ${3:-} == --inside ]]; then
  ip link set lo up
  cd "$5"
  unpack
  set -x
  "$4"
  exit
fi

isolated=(unshare --net --pid --fork --kill-child --mount-proc)
((EUID == 0)) || isolated+=(--map-current-user --keep-caps)
if ! "${isolated[@]}" ip link set lo up 2>/dev/null; then
  echo "skipping the samples of $commit, which need network namespaces" >&2
  exit
fi

parts=(readme manual demo tls agent workers redis mqtt postgres)
[[ $# -eq 2 ]] || parts=("${@:3}")

failures=0
for part in "${parts[@]}"; do
  work=$(mktemp --directory)
  if timeout --foreground --signal KILL $part_seconds "${isolated[@]}" \
    "$self" "$commit" "$binaries" --inside "$part" "$work" >"$work/output" 2>&1 </dev/null; then
    echo "ok: $part of $commit"
    rm -rf "$work"
  else
    tail -n 20 "$work/output"
    echo "FAILED: $part of $commit; see $work"
    failures=$((failures + 1))
  fi
done
((failures == 0))
