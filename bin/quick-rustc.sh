#!/bin/bash
# Runs the compiler for this repository's crates in the quick build. Cargo can only give a library and its unit tests
# the same settings, and optimizing the tests would take longer than running them.
set -euo pipefail

[[ " $* " == *" --test "* ]] || exec "$@"
case $CARGO_PKG_NAME in
  # Their tests are all computation.
  broker-log | consensus | controller | placement-broker | planner | storage) exec "$@" -C opt-level=s ;;
  *) exec "$@" -C opt-level=0 -C debug-assertions ;;
esac
