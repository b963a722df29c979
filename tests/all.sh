#!/bin/bash
# Runs every test suite, one after the other, and prints a table of the results. A suite that this machine cannot run is
# reported as skipped, with the reason. Fails if a suite fails.
# Usage: tests/all.sh LOG_DIRECTORY [SUITE...]
set -euo pipefail
cd "$(dirname "$0")/.."

suites=(check test stress-test test-long corruption-test upgrade-test semver-test console-test installation-test
  api-test compat-test chart-test agent-test redis-test postgres-test lookup-test dns-test workflow-test deny
  advisories systemd-test manual fuzz)
logs=${1:?usage: tests/all.sh LOG_DIRECTORY [SUITE...]}
for suite in "${@:2}"; do
  if [[ " ${suites[*]} " != *" $suite "* ]]; then
    echo "test-all: there is no suite $suite; the suites are: ${suites[*]}" >&2
    exit 2
  fi
done
[[ $# -eq 1 ]] || suites=("${@:2}")
make=("${MAKE:-make}" ARGS=)
declare -A counts=([passed]=0 [failed]=0 [skipped]=0)
rows=()

has_history() {
  git cat-file -e "c568056^{commit}" 2>/dev/null || echo "needs a clone with the history of the releases"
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
    postgres-test | lookup-test) unshare --net --pid --fork true 2>/dev/null || echo "needs root and namespaces" ;;
    advisories)
      GIT_TERMINAL_PROMPT=0 timeout 60 git ls-remote https://github.com/rustsec/advisory-db HEAD >/dev/null 2>&1 ||
        echo "the RustSec database cannot be reached"
      ;;
  esac
}

# record SUITE RESULT SECONDS NOTE
record() {
  counts[$2]=$((counts[$2] + 1))
  rows+=("$(printf '%-18s %-8s %3d:%02d  %s' "$1" "$2" $(($3 / 60)) $(($3 % 60)) "$4")")
  echo "test-all: ${rows[-1]}" >&2
}

mkdir -p "$logs"
for suite in "${suites[@]}"; do
  reason=$(obstacle "$suite")
  if [[ -n $reason ]]; then
    record "$suite" skipped 0 "$reason"
    continue
  fi
  log=$logs/$suite.log
  echo "test-all: running make $suite; output in $log" >&2
  start=$SECONDS
  if "${make[@]}" "$suite" >"$log" 2>&1 </dev/null; then
    record "$suite" passed $((SECONDS - start)) ""
  else
    record "$suite" failed $((SECONDS - start)) "see $log"
  fi
  # The lines of tests/privileges.sh.
  while read -r reason; do
    record "$suite" skipped 0 "$reason"
  done < <(sed -n 's/^skipping //p' "$log")
done

printf '\n%-18s %-8s %6s\n' SUITE RESULT TIME
printf '%s\n' "${rows[@]}"
echo "${counts[passed]} passed, ${counts[failed]} failed, ${counts[skipped]} skipped"
[[ ${counts[failed]} -eq 0 ]]
