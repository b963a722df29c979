#!/usr/bin/env bash
# Prints the path of a built program: that of `make build`, unless it is missing, or older than both a source file and
# that of the quick build.
# Usage: bin/program.sh NAME    such as placement-ctl or examples/broker
set -euo pipefail
cd "$(dirname "$0")/.."

target=${CARGO_TARGET_DIR:-$PWD/target}
optimized=$target/release/${1:?usage: bin/program.sh NAME}
quick=$target/quick/release/$1
if [[ $quick -nt $optimized && (! -e $optimized || -n $(find src example -name '*.rs' -newer "$optimized")) ]]; then
    echo "$quick"
else
    echo "$optimized"
fi
