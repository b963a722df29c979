#!/bin/bash
# Compares the Rust API of these crates with that of a release, for `make semver-test`. A crate that the release lacks
# is not compared. The release's sources are unpacked into TARGET_DIRECTORY/semver-baseline, and ours are copied to
# TARGET_DIRECTORY/semver-current. Each change needs a reason in the release's api-changes.txt.
# Usage: tests/release/semver.sh TARGET_DIRECTORY COMMIT CRATE...
set -euo pipefail

if [[ $# -lt 3 ]]; then
  sed -n 's/^# Usage: /usage: /p' "$0" >&2
  exit 2
fi
cd "$(dirname "$0")/../.."
baseline=$1/semver-baseline current=$1/semver-current commit=$2
read -r -a cargo <<<"${CARGO:-cargo}"

# The tool sees no item that a crate re-exports from another one. So this makes broker-log a private module of
# placement-broker in the sources at $1, and its items are compared under the paths that builders use.
fold_broker_log() {
  local broker=$1/src/broker storage dependency name
  storage=$(find "$1/src" -type d -name broker-log)
  find "$broker/src" -name '*.rs' -exec sed -i -E 's/\bbroker_log::/crate::&/g' {} +
  cp -r "$storage/src" "$broker/src/broker_log"
  mv "$broker/src/broker_log/lib.rs" "$broker/src/broker_log/mod.rs"
  find "$broker/src/broker_log" -name '*.rs' -exec sed -i -E 's/\bcrate::/&broker_log::/g' {} +
  echo 'mod broker_log;' >>"$broker/src/lib.rs"
  while read -r dependency; do
    name=${dependency%%[. ]*}
    # The module always needs a dependency that is optional for the rest of the crate.
    sed -i -E "/^$name = .*optional = true/d; s/(, )?\"dep:$name\"//" "$broker/Cargo.toml"
    grep -q "^${name}[. ]" "$broker/Cargo.toml" ||
      sed -i "/^\[dependencies\]/a $dependency" "$broker/Cargo.toml"
  done < <(sed -n '/^\[dependencies\]/,/^$/{/=/p}' "$storage/Cargo.toml")
}

rm -rf "$baseline" "$current"
mkdir -p "$baseline" "$current"
git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$current"
git archive "$commit" | tar -x -C "$baseline"
fold_broker_log "$baseline"
fold_broker_log "$current"
# The tool skips hidden modules, so the two that are not public get that mark.
sed -i -E 's/pub mod (peer|internal) /#[doc(hidden)] &/' "$baseline/src/protocol/src/lib.rs"

packages=()
while read -r crate; do
  [[ " ${*:3} " != *" $crate "* ]] || packages+=(--package "$crate")
done < <(sed -nE 's/^name = "(.*)"$/\1/p' "$baseline/Cargo.lock")
# As a minor release: between versions 0.x the tool would allow every break. It fails for a change as for an error, so
# the summaries show whether it has compared every crate.
report=$1/semver-report.txt
CARGO_TARGET_DIR=$1 "${cargo[@]}" semver-checks --manifest-path "$current/Cargo.toml" --baseline-root "$baseline" \
  --release-type minor --default-features --color never "${packages[@]}" 2>&1 | tee "$report" || true
if (($(grep -c '^ *Summary ' "$report") != ${#packages[@]} / 2)); then
  echo "semver-test: not every crate was compared" >&2
  exit 1
fi
python3 tests/release/api_changes.py "tests/release/$commit/api-changes.txt" "$report"
