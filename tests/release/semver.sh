#!/bin/bash
# Compares the Rust API of these crates with that of a release, for `make semver-test`. A crate that the release lacks
# is not compared. The release's sources are unpacked into TARGET_DIRECTORY/semver-baseline.
# Usage: tests/release/semver.sh TARGET_DIRECTORY COMMIT CRATE...
set -euo pipefail

if [[ $# -lt 3 ]]; then
  sed -n 's/^# Usage: /usage: /p' "$0" >&2
  exit 2
fi
cd "$(dirname "$0")/../.."
baseline=$1/semver-baseline commit=$2
read -r -a cargo <<<"${CARGO:-cargo}"

rm -rf "$baseline"
mkdir -p "$baseline"
git archive "$commit" | tar -x -C "$baseline"
# The tool skips hidden modules, so the two that are not public get that mark.
sed -i -E 's/pub mod (peer|internal) /#[doc(hidden)] &/' "$baseline/src/protocol/src/lib.rs"

packages=()
while read -r crate; do
  [[ " ${*:3} " != *" $crate "* ]] || packages+=(--package "$crate")
done < <(sed -nE 's/^name = "(.*)"$/\1/p' "$baseline/Cargo.lock")
# As a minor release: between versions 0.x the tool would allow every break.
"${cargo[@]}" semver-checks --baseline-root "$baseline" --release-type minor --default-features "${packages[@]}"
