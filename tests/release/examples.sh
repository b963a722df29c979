#!/bin/bash
# Compiles the Rust examples of a release against the crates of this checkout, as NAME-COMMIT.
# Usage: tests/release/examples.sh COMMIT [CARGO FLAG...]
set -euo pipefail
cd "$(dirname "$0")/../.."

commit=${1:?usage: tests/release/examples.sh COMMIT [CARGO FLAG...]}
# Cargo discovers examples here. As part of the workspace, they share its compiled dependencies.
discovered=example/examples
trap 'rm -rf "$discovered"' EXIT
mkdir -p "$discovered/sources"
git archive "$commit" example | tar --extract --strip-components 1 --directory "$discovered/sources"
for source in "$discovered"/sources/*.rs; do
  mv "$source" "$discovered/$(basename "$source" .rs)-$commit.rs"
done
mv "$discovered/sources/broker" "$discovered/broker-$commit"
"${CARGO:-cargo}" build --examples "${@:2}"
