#!/usr/bin/env bash
# Prints the path of a built program: that of `make build`, unless it is missing, or older than both a source file and
# that of the quick build. With PROFILE=release, it is always that of `make build`.
# Usage: bin/program.sh NAME    such as placement-ctl or examples/broker
set -euo pipefail
cd "$(dirname "$0")/.."

target=${CARGO_TARGET_DIR:-$PWD/target}
optimized=$target/release/${1:?usage: bin/program.sh NAME}
quick=$target/quick/release/$1
is_outdated() {
    [[ ! -e $optimized || -n $(find Cargo.* src example -path src/python -prune -o -type f \
        \( ! -path 'example/*' -o -name '*.rs' \) -newer "$optimized" -print) ]]
}

if [[ ${PROFILE:-} != release && $quick -nt $optimized ]] && is_outdated; then
    echo "$quick"
else
    echo "$optimized"
fi
