#!/bin/bash
# Runs these fuzz targets, or all, for SECONDS each, for `make fuzz`. FUZZ_INPUT names inputs in place of the corpus.
# Usage: bin/fuzz.sh SECONDS [TARGET...]
set -euo pipefail
cd "$(dirname "$0")/.."

seconds=${1:?usage: bin/fuzz.sh SECONDS [TARGET...]}
shift
(($# > 0)) || set -- fuzz/corpus/*
read -r -a cargo <<<"${CARGO:-cargo}"

for target in "${@#fuzz/corpus/}"; do
  # New inputs go to the first directory, so the committed corpus stays small.
  mkdir -p "fuzz/target/corpus/$target"
  # shellcheck disable=SC2086 # FUZZ_INPUT may have several paths, and patterns.
  RUSTC_BOOTSTRAP=1 "${cargo[@]}" fuzz run --sanitizer none "$target" \
    ${FUZZ_INPUT:-fuzz/target/corpus/$target fuzz/corpus/$target} \
    -- -max_total_time="$seconds" -timeout=10 -rss_limit_mb=2048
done
