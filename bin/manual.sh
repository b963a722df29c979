#!/bin/bash
# Builds the manual into DIRECTORY/manual/site, and checks the site's links and anchors. `make manual` has the tools.
# Usage: bin/manual.sh DIRECTORY
set -euo pipefail

book=$(realpath "${1:?usage: bin/manual.sh DIRECTORY}")/manual
cd "$(dirname "$0")/.."
rm -rf "$book"
mkdir -p "$book/pages"
cp book.toml "$book"

# The site has the layout of the repository, so a link that leaves docs/ works in both.
cp --recursive --parents ./*.md LICENSE docs config example src/protocol/proto "$book/pages"
sed 's|](|](docs/|; s|docs/\.\./||' docs/SUMMARY.md >"$book/pages/SUMMARY.md"

RUST_LOG=warn mdbook-mermaid install "$book"
mdbook build "$book"
lychee --offline --include-fragments --no-progress --root-dir "$book/site" "$book/site/**/*.html"
echo "The manual is at $book/site/index.html"
