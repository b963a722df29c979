#!/bin/bash
# Builds the server with profile-guided and link-time optimization, as target/pgo/optimized/placement-center.
# `make release` runs it after `make build`. Steps can be named, to resume a run that was interrupted.
# Usage: bin/pgo.sh [instrument_rocksdb] [instrument] [train] [optimize_rocksdb] [optimize]
set -euo pipefail
cd "$(dirname "$0")/.."

steps=(instrument_rocksdb instrument train optimize_rocksdb optimize)
cargo=${CARGO:-cargo}
read -r -a cxx <<<"${CXX:-c++}"
host=$(rustc --print host-tuple)
target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
work=$target/pgo
# GCC writes and looks for a profile beside its object file, so both builds of RocksDB run in this directory.
objects=$work/rocksdb

say() { echo "pgo.sh: $*" >&2; }

# Elsewhere RocksDB compiles five times slower, and Clang's profiles would collide with those of rustc.
can_profile_rocksdb() {
  [[ $host == x86_64-*-linux-* && $("${cxx[@]}" --version) != *clang* ]]
}

# build_rocksdb NAME CXXFLAGS
build_rocksdb() {
  if ! can_profile_rocksdb; then
    say "RocksDB is profiled only with GCC on x86-64"
    return
  fi
  CXXFLAGS="-O2 ${CXXFLAGS:-} $2" bin/rocksdb.sh "$objects"
  rm -rf "$work/rocksdb-$1"-*
  # Cargo would not notice a new library at an old path.
  mv "$objects" "$work/rocksdb-$1-$(sha256sum <"$objects/librocksdb.a" | cut -c 1-16)"
}

# build_server NAME "RUSTFLAG..." [FLAG...]: the last flags apply to the final crate alone. None may be a setting of the
# Cargo profile, which is part of every symbol's name, so that the training's profile would match no function.
build_server() (
  if can_profile_rocksdb; then
    ROCKSDB_LIB_DIR=$(echo "$work/rocksdb-$1"-*)
    export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
  fi
  # Without a limit, a thread that falls idle keeps tens of MiB in mimalloc's pages after others have emptied them.
  export CFLAGS="${CFLAGS:-} -DMI_DEFAULT_PAGE_MAX_RECLAIM=16"
  # With --target, the flags do not reach build scripts, and target/release keeps the plain build.
  RUSTFLAGS="${RUSTFLAGS:-} $2" "$cargo" rustc --release --locked --target "$host" \
    --package cmd --no-default-features --bin placement-center -- "${@:3}"
  install -D "$target/$host/release/placement-center" "$work/$1/placement-center"
)

instrument_rocksdb() {
  rm -rf "$objects"
  build_rocksdb instrumented "-fprofile-generate -fprofile-update=single"
}

instrument() {
  # Rustc keeps unused functions in an instrumented program, and those call parts of RocksDB that are not compiled.
  local linking=("-Clink-arg=-Wl,--gc-sections,-z,start-stop-gc")
  ! can_profile_rocksdb || linking+=(-Clink-arg=-l{gcov,c})
  WRITES_PROFILE=1 build_server instrumented "-Cprofile-generate=$work/raw" "${linking[@]}"
}

train() {
  rm -rf "$work/raw" "$objects"
  PLACEMENT_BINARIES=$target/release PLACEMENT_SERVER_BIN=$work/instrumented/placement-center \
    "$cargo" bench --profile release --locked --workspace --bench training
  bin/profdata.sh merge --output "$work/server.profdata" "$work"/raw/*.profraw
}

optimize_rocksdb() {
  if can_profile_rocksdb && [[ -z $(find "$objects" -name '*.gcda' -print -quit) ]]; then
    say "the training left no profile of RocksDB"
    exit 1
  fi
  # Threads lose some counts, and code that the training missed must not become slower.
  build_rocksdb optimized "-fprofile-use -fprofile-correction -fprofile-partial-training"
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
