#!/bin/bash
# Builds the server with profile-guided and link-time optimization, as target/pgo/optimized/placement-center.
# `make release` runs it after `make build`. Steps can be named, to resume a run that was interrupted.
# Usage: bin/pgo.sh [instrument] [train] [optimize]
set -euo pipefail
cd "$(dirname "$0")/.."

steps=(instrument train optimize)
cargo=${CARGO:-cargo}
host=$(rustc --print host-tuple)
target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
work=$target/pgo

say() { echo "pgo.sh: $*" >&2; }

# build_server NAME "RUSTFLAG..." [FLAG...]: the last flags apply to the final crate alone. None may be a setting of the
# Cargo profile, which is part of every symbol's name, so that the training's profile would match no function.
build_server() {
  # With --target, the flags do not reach build scripts, and target/release keeps the plain build.
  RUSTFLAGS="${RUSTFLAGS:-} $2" "$cargo" rustc --release --locked --target "$host" \
    --package cmd --no-default-features --bin placement-center -- "${@:3}"
  install -D "$target/$host/release/placement-center" "$work/$1/placement-center"
}

instrument() {
  WRITES_PROFILE=1 build_server instrumented "-Cprofile-generate=$work/raw"
}

train() {
  rm -rf "$work/raw"
  PLACEMENT_BINARIES=$target/release PLACEMENT_SERVER_BIN=$work/instrumented/placement-center \
    "$cargo" bench --profile release --locked --workspace --bench training
  bin/profdata.sh merge --output "$work/server.profdata" "$work"/raw/*.profraw
}

optimize() {
  build_server optimized "-Cprofile-use=$work/server.profdata -Cembed-bitcode=yes" -Clto=fat
}

if [[ $work == *[[:space:]]* ]]; then
  say "RUSTFLAGS cannot name $work: set CARGO_TARGET_DIR to a path without spaces"
  exit 2
fi
for step in "$@"; do
  if [[ " ${steps[*]} " != *" $step "* ]]; then
    sed -n 's/^# Usage: /usage: /p' bin/pgo.sh >&2
    exit 2
  fi
done
for step in "${@:-${steps[@]}}"; do
  say "$step"
  "$step"
done
