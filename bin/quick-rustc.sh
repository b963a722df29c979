#!/bin/bash
# Runs the compiler for this repository's crates in the quick build. Cargo can only give a library and its unit tests
# the same settings, and optimizing the tests would take longer than running them.
set -euo pipefail

[[ " $* " == *" --test "* ]] || exec "$@"
case $CARGO_PKG_NAME in
  # Their simulations would take three to nine times as long.
  broker-log | controller | placement-broker | planner) exec "$@" -C opt-level=s ;;
  *) exec "$@" -C opt-level=0 -C debug-assertions ;;
esac
