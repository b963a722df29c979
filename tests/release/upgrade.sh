#!/bin/bash
# Runs the upgrade tests against the last release, for `make upgrade-test`.
# Usage: tests/release/upgrade.sh CACHE BINARIES RELEASE -- BUILD_FLAG... -- TEST_FLAG... -- [SELECTION...]
# The RELEASE is a commit or a binary. tests/release/server.sh builds it with the BUILD_FLAGs, and keeps it in CACHE.
# The TEST_FLAGs go to `cargo test`, and the SELECTION to the tests. BINARIES has the programs of this checkout.
set -euo pipefail
cd "$(dirname "$0")/../.."

usage() {
  sed -n 's/^# Usage: /usage: /p' tests/release/upgrade.sh >&2
  exit 2
}

(($# >= 3)) || usage
cache=$1 binaries=$2 release=$3
build_flags=() test_flags=() selection=() separators=0
for argument in "${@:4}"; do
  case $separators:$argument in
    [012]:--) separators=$((separators + 1)) ;;
    0:*) usage ;;
    1:*) build_flags+=("$argument") ;;
    2:*) test_flags+=("$argument") ;;
    *) selection+=("$argument") ;;
  esac
done
((separators == 3)) || usage
read -r -a cargo <<<"${CARGO:-cargo}"

# Prints the path of the release's server, or with EXAMPLE=NAME that of an example.
released_program() {
  tests/release/server.sh "$cache" "$release" "${build_flags[@]}"
}

cargo_test() {
  PLACEMENT_BINARIES=$binaries "${cargo[@]}" test "${test_flags[@]}" "$@"
}

selects_only_the_library() {
  local name
  for name in "${selection[@]}"; do
    [[ $name == broker::* ]] || return 1
  done
}

server=$(released_program)
"$server" --version
broker=$(EXAMPLE=tiny_broker released_program)
OLD=$server OLD_BROKER=$broker cargo_test --test release -- --ignored --nocapture --test-threads 1 \
  "${selection[@]:-upgrade::}"

if selects_only_the_library; then
  store=$(EXAMPLE=tiny_store released_program)
  OLD=$server OLD_BROKER=$broker OLD_STORE=$store cargo_test --test system -- --ignored --nocapture \
    "${selection[@]:-broker::upgrade::}"
fi
