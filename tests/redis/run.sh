#!/bin/bash
# Runs the Redis suites against the programs in BINARIES, for `make redis-test`. It stops at the first suite that fails,
# and also fails if the SELECTION matches no test of any suite.
# Usage: tests/redis/run.sh BINARIES [SELECTION...]
set -euo pipefail
cd "$(dirname "$0")/../.."

binaries=${1:?usage: tests/redis/run.sh BINARIES [SELECTION...]}
shift
# The exit code of a suite that has run no test.
no_tests=5

status=$no_tests
for suite in driver failsafe durability persistence discovery lifecycle; do
  if BINARIES=$binaries PATH=$PATH:/usr/sbin bin/python.sh python "tests/redis/$suite.py" "$@"; then
    status=0
  elif (($? != no_tests)); then
    exit 1
  fi
done
((status == 0)) || exit "$status"
(($# > 0)) || tests/redis/demo.sh "$binaries"
