#!/bin/bash
# Runs the upgrade tests against each release, for `make upgrade-test`.
# Usage: tests/release/upgrade.sh CACHE BINARIES RELEASE... -- BUILD_FLAG... -- TEST_FLAG... -- [SELECTION...]
# A RELEASE is a commit or a binary. tests/release/server.sh builds it with the BUILD_FLAGs, and keeps it in CACHE.
# The TEST_FLAGs go to `cargo test`, and the SELECTION to the tests. BINARIES has the programs of this checkout.
set -euo pipefail
cd "$(dirname "$0")/../.."

usage() {
  sed -n 's/^# Usage: /usage: /p' tests/release/upgrade.sh >&2
  exit 2
}

(($# >= 2)) || usage
cache=$1 binaries=$2
releases=() build_flags=() test_flags=() selection=() separators=0
for argument in "${@:3}"; do
  case $separators:$argument in
    [012]:--) separators=$((separators + 1)) ;;
    0:*) releases+=("$argument") ;;
    1:*) build_flags+=("$argument") ;;
    2:*) test_flags+=("$argument") ;;
    *) selection+=("$argument") ;;
  esac
done
((separators == 3)) || usage
read -r -a cargo <<<"${CARGO:-cargo}"

# released_program RELEASE: prints the path of its server, or with EXAMPLE=NAME that of an example.
released_program() {
  tests/release/server.sh "$cache" "$1" "${build_flags[@]}"
}

cargo_test() {
  PLACEMENT_BINARIES=$binaries "${cargo[@]}" test "${test_flags[@]}" "$@"
}

# inspect SERVER: sets `format` to the newest data format of a release, which its help tells, and `skip` to the flags
# that leave out the tests that do not apply to it.
inspect() {
  local help initial other
  help=$("$1" --help)
  format=1 skip=()
  [[ $help != *--metrics-port* ]] || skip+=(--skip first_release::)
  [[ $help != *--storage-large-values-raise-format* ]] || format=2
  [[ $help != *--placement-failover-raises-format* ]] || format=3
  initial=$(sed -nE 's/.* to ([0-9]+)\] \[key: storage.initial_format\].*/\1/p' <<<"$help")
  if [[ -n $initial ]]; then
    format=$initial
    skip+=(--skip fences::)
  fi
  for other in 1 2 3 4 5; do
    ((other == format)) || skip+=(--skip "::format_${other}_")
  done
  # Later brokers of format 5 serve without the center, relay requests, and write large batches once.
  [[ $("$1" --version) == *" 0.6."* ]] || skip+=(--skip _version_0_6_)
}

selects_only_the_library() {
  local name
  for name in "${selection[@]}"; do
    [[ $name == library::* ]] || return 1
  done
}

for release in "${releases[@]}"; do
  server=$(released_program "$release")
  inspect "$server"
  "$server" --version
  OLD=$server cargo_test --test release -- --ignored --nocapture --test-threads 1 "${skip[@]}" \
    "${selection[@]:-upgrade::}"

  # The releases have `tiny_broker` from data format 4 on, and `tiny_store` from format 5 on.
  if ((format < 4)) || ! selects_only_the_library; then
    continue
  fi
  broker=$(EXAMPLE=tiny_broker released_program "$release")
  store=
  if ((format >= 5)); then
    store=$(EXAMPLE=tiny_store released_program "$release")
  else
    skip+=(--skip upgrade::sequences::)
  fi
  OLD=$server OLD_BROKER=$broker OLD_STORE=$store cargo_test --test system -- --ignored --nocapture \
    "${skip[@]}" "${selection[@]:-library::upgrade::}"
done
