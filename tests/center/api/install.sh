#!/bin/bash
# Installs schemathesis into target/api-tester, unless it is already there.
set -euo pipefail
cd "$(dirname "$0")/../../.."

version=4.32.5
directory=${CARGO_TARGET_DIR:-target}/api-tester

fail() {
    echo "api-test: $*" >&2
    exit 1
}

if "$directory/bin/schemathesis" --version 2>/dev/null | grep -q "$version"; then
    exit 0
fi
command -v python3 >/dev/null || fail "python3 is not installed"
rm -rf "$directory"
if ! python3 -m venv "$directory" >"$directory.log" 2>&1; then
    rm -rf "$directory"
    fail "python3 cannot make a virtual environment (Debian: python3-venv); see $directory.log"
fi
if ! timeout 300 "$directory/bin/pip" install --quiet "schemathesis==$version" >>"$directory.log" 2>&1; then
    rm -rf "$directory"
    fail "pip cannot install schemathesis $version; see $directory.log"
fi
