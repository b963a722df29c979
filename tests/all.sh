#!/bin/bash
# Runs every test suite, and prints a table of the results with their commits. A suite that this machine cannot run is
# reported as skipped, with the reason. Fails if a suite fails.
# Unless it is named, a suite is not repeated if it has passed on this commit, or with RESUME=1 on any.
# Usage: tests/all.sh LOG_DIRECTORY [SUITE...]
set -euo pipefail
cd "$(dirname "$0")/.."

suites=(check test stress-test test-long corruption-test upgrade-test semver-test console-test installation-test
  api-test compat-test chart-test agent-test redis-test postgres-test lookup-test dns-test workflow-test deny
  advisories kafka-test systemd-test manual fuzz)
# These mostly wait, each in namespaces of its own. The rows run side by side.
lanes=("redis-test" "postgres-test lookup-test dns-test" "systemd-test chart-test")
logs=${1:?usage: tests/all.sh LOG_DIRECTORY [SUITE...]}
for suite in "${@:2}"; do
  if [[ " ${suites[*]} " != *" $suite "* ]]; then
    echo "test-all: there is no suite $suite; the suites are: ${suites[*]}" >&2
    exit 2
  fi
done
named=$(($# - 1))
((named == 0)) || suites=("${@:2}")
make=("${MAKE:-make}" ARGS=)

has_history() {
  git cat-file -e "3300334a^{commit}" 2>/dev/null || echo "needs a clone with the history of the releases"
}

# obstacle SUITE: prints why the suite cannot run here, if it cannot.
obstacle() {
  case $1 in
    upgrade-test) [[ -n ${OLD:-} ]] || has_history ;;
    semver-test) has_history ;;
    compat-test | workflow-test | manual) bin/conda.sh 2>&1 || true ;;
    chart-test | dns-test)
      if [[ $(id -u) -eq 0 ]] && unshare --net --pid --fork --mount-proc true 2>/dev/null; then
        bin/conda.sh 2>&1 || true
      else
        echo "needs root and namespaces"
      fi
      ;;
    systemd-test) tests/systemd/run.sh 2>&1 || true ;;
    redis-test)
      if unshare --map-root-user --net --pid --fork true 2>/dev/null; then
        bin/conda.sh 2>&1 || true
      else
        echo "needs namespaces"
      fi
      ;;
    postgres-test | lookup-test | kafka-test)
      unshare --net --pid --fork true 2>/dev/null || echo "needs root and namespaces"
      ;;
    advisories)
      GIT_TERMINAL_PROMPT=0 timeout 60 git ls-remote https://github.com/rustsec/advisory-db HEAD >/dev/null 2>&1 ||
        echo "the RustSec database cannot be reached"
      ;;
  esac
}

commit() {
  local hash
  hash=$(git rev-parse --short HEAD 2>/dev/null) || hash=unknown
  [[ -z $(git status --porcelain 2>&1) ]] || hash+=+dirty
  echo "$hash"
}

is_due() {
  local result tested
  ((named == 0)) && read -r _ result tested _ 2>/dev/null <"$logs/$1.result" || return 0
  [[ $result == passed ]] || return 0
  [[ ${RESUME:-0} == 0 && ($tested != "$(commit)" || $tested == *+dirty) ]]
}

# record SUITE RESULT COMMIT SECONDS NOTE
record() {
  printf '%-18s %-8s %-14s %3d:%02d  %s\n' "$1" "$2" "$3" $(($4 / 60)) $(($4 % 60)) "$5" | tee -a "$logs/$1.result" >&2
}

run() {
  local log=$logs/$1.log start=$SECONDS tested reason
  [[ " ${suites[*]} " == *" $1 "* ]] && is_due "$1" || return 0
  rm -f "$logs/$1.result"
  tested=$(commit)
  reason=$(obstacle "$1")
  if [[ -n $reason ]]; then
    record "$1" skipped "$tested" 0 "${reason//$'\n'/ }"
    return
  fi
  echo "test-all: running make $1; output in $log" >&2
  if "${make[@]}" "$1" >"$log" 2>&1 </dev/null; then
    record "$1" passed "$tested" $((SECONDS - start)) ""
  else
    record "$1" failed "$tested" $((SECONDS - start)) "see $log"
  fi
  # The lines of tests/privileges.sh.
  while read -r reason; do
    record "$1" skipped "$tested" 0 "$reason"
  done < <(sed -n 's/^skipping //p' "$log")
}

run_lane() {
  local suite
  for suite in ${1:-}; do
    run "$suite"
  done
}

# A pipeline and not background jobs, which would ignore Ctrl-C.
run_lanes() {
  (($# == 0)) || run_lane "$1" | run_lanes "${@:2}"
}

mkdir -p "$logs"
for suite in "${suites[@]}"; do
  [[ " ${lanes[*]} " == *" $suite "* ]] || run "$suite"
done
run_lanes "${lanes[@]}"

printf '\n%-18s %-8s %-14s %6s\n' SUITE RESULT COMMIT TIME
cd "$logs"
awk '{ print; count[$2]++ }
  END { printf "%d passed, %d failed, %d skipped\n", count["passed"], count["failed"], count["skipped"]
        exit count["failed"] > 0 }' "${suites[@]/%/.result}"
