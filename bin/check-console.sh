#!/bin/bash
# Runs ESLint on all JavaScript, and the TypeScript checker on the console's. The files in unchecked.txt predate both.
set -euo pipefail
cd "$(dirname "$0")/.."

lint=tests/console/lint
tools=${CARGO_TARGET_DIR:-target}/console-lint

if ! cmp --silent $lint/package-lock.json "$tools/installed.json"; then
  mkdir -p "$tools"
  cp $lint/package.json $lint/package-lock.json "$tools"
  npm ci --prefix "$tools" --ignore-scripts --no-audit --no-fund --loglevel=error >/dev/null
  cp $lint/package-lock.json "$tools/installed.json"
fi
# The configuration must be beside the packages that it imports.
cp $lint/eslint.config.js "$tools"

mapfile -t scripts < <(find src tests example -name '*.js' | grep -v -x -F -f $lint/unchecked.txt)
mapfile -t sources < <(printf '%s\n' "${scripts[@]}" | grep '^src/')
"$tools/node_modules/.bin/eslint" --config "$tools/eslint.config.js" --max-warnings 0 "${scripts[@]}"

# Without `--checkJs`, which would also check the older files that they import, each source must opt in.
for source in "${sources[@]}"; do
  if [ "$(head -n 1 "$source")" != '// @ts-check' ]; then
    echo "$source: the first line must be // @ts-check" >&2
    exit 1
  fi
done
"$tools/node_modules/.bin/tsc" --noEmit --allowJs --strict --skipLibCheck --target esnext --module esnext \
  "${sources[@]}"
