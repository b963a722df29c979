#!/bin/bash
# Prints the path of a released program, for `make upgrade-test`.
# Usage: tests/release/server.sh DIRECTORY RELEASE [CARGO FLAG...]
# RELEASE is a placement-center binary, plain or as .zst, or a commit, which is built with these flags. The result is
# kept in DIRECTORY. With EXAMPLE=NAME, it is that example program, which must lie beside such a binary.
set -euo pipefail

if [[ $# -lt 2 ]]; then
  sed -n 's/^# Usage: /usage: /p' "$0" >&2
  exit 2
fi
directory=$1 release=$2
mkdir -p "$directory"
target=(--bin placement-center) output=placement-center
if [[ -n ${EXAMPLE:-} ]]; then
  target=(--example "$EXAMPLE") output=examples/$EXAMPLE
  if [[ -f $release ]]; then
    release=$(dirname "$release")/$EXAMPLE
    [[ -f $release ]] || release+=.zst
  fi
fi

if [[ -f $release ]]; then
  server=$directory/$(sha256sum <"$release" | cut -c 1-16)
  # With --force, zstd passes an uncompressed file through.
  zstd --quiet --decompress --stdout --force "$release" >"$server.part"
elif commit=$(git rev-parse --quiet --verify "$release^{commit}"); then
  server=$directory/$commit${EXAMPLE:+-$EXAMPLE}
  if [[ -x $server ]]; then
    echo "$server"
    exit 0
  fi
  # Outside the checkout, whose workspace Cargo would take these crates for a part of.
  sources=$(mktemp --directory)
  trap 'rm -rf "$sources"' EXIT
  # --touch: two releases may have the same version, and Cargo then tells their files apart by time alone.
  git archive "$commit" | tar --extract --touch --directory "$sources"
  "${CARGO:-cargo}" build --manifest-path "$sources/Cargo.toml" --target-dir "$sources/target" \
    "${target[@]}" "${@:3}"
  cp "$sources"/target/*/"$output" "$server.part"
else
  echo "upgrade-test: $release is neither a file nor a commit of this clone" >&2
  exit 2
fi
chmod +x "$server.part"
mv "$server.part" "$server"
echo "$server"
