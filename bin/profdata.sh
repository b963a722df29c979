#!/bin/bash
# Runs the llvm-profdata that fits rustc, because the format of profiles changes with LLVM: that of
# `rustup component add llvm-tools`, or else the system's of the same version.
# Usage: bin/profdata.sh ARGUMENT...
set -euo pipefail

program=$(rustc --print target-libdir)/../bin/llvm-profdata
if [[ ! -x $program ]]; then
  program=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/llvm-profdata-\1/p')
fi
exec "$program" "$@"
