#!/bin/bash
# Installs a Cargo subcommand below DIRECTORY, unless Cargo finds it already. The Makefile puts DIRECTORY/bin on the
# PATH.
# Usage: bin/cargo-tool.sh DIRECTORY deny|fuzz|nextest|semver-checks
set -euo pipefail

declare -A versions=([deny]=0.22.3 [fuzz]=0.13.2 [nextest]=0.9.155 [semver-checks]=0.51.0)
if [[ $# -ne 2 || -z ${versions[$2]:-} ]]; then
  sed -n 's/^# Usage: /usage: /p' "$0" >&2
  exit 2
fi
cargo=${CARGO:-cargo}
if "$cargo" "$2" --version >/dev/null 2>&1; then
  exit 0
fi
echo "cargo-tool.sh: compiling cargo-$2 into $1, once" >&2
# Unoptimized, it compiles several times faster, and the programs that it starts do most of the work.
CARGO_PROFILE_DEV_DEBUG=false "$cargo" install --quiet --debug --locked --root "$1" "cargo-$2@${versions[$2]}"
