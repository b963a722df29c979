#!/bin/bash
# Compiles the examples of each release, and then runs the samples of JOBS releases at a time, for `make upgrade-test`.
# Usage: tests/release/all-samples.sh BINARIES JOBS COMMIT... -- [CARGO FLAG...]
set -euo pipefail
cd "$(dirname "$0")/../.."

usage="usage: tests/release/all-samples.sh BINARIES JOBS COMMIT... -- [CARGO FLAG...]"
binaries=${1:?$usage} jobs=${2:?$usage}
shift 2
commits=()
while [[ ${1:?$usage} != -- ]]; do
  commits+=("$1")
  shift
done
shift

built=()
for commit in "${commits[@]}"; do
  if git cat-file -e "$commit"; then
    tests/release/examples.sh "$commit" "$@"
    built+=("$commit")
  else
    echo "skipping the samples of $commit, which need the git history"
  fi
done
echo "${built[@]}" |
  bin/python.sh xargs --no-run-if-empty --max-args 1 --max-procs "$jobs" \
    sh -c "tests/release/samples.sh \"\$1\" \"\$0\"" "$binaries"
