#!/usr/bin/env bash
# Runs a command in the repository's Python environment: the `dev` group of pyproject.toml, installed into
# target/python, and `placement_client` from src/python. Updates the packages and the client's stubs when needed.
# Usage: bin/python.sh COMMAND [ARGUMENT...]
set -euo pipefail

root=$(realpath "$(dirname "$0")/..")
directory=$(cd "$root" && realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/python")
protos=$root/src/protocol/proto

install_packages() {
    local wanted
    wanted=$(sed -n '/^dev = \[/,/^]/s/^ *"\(.*\)",$/\1/p' "$root/pyproject.toml")
    cmp --silent - "$directory/installed" <<<"$wanted" && return
    echo "python.sh: installing packages into $directory" >&2
    if ! python3 -c 'import sys, ensurepip; sys.exit(sys.version_info < (3, 11))'; then
        echo "python.sh: Python 3.11 or later with venv is needed; bin/setup.sh python installs it" >&2
        exit 1
    fi
    python3 -m venv --clear "$directory"
    xargs --delimiter='\n' "$directory/bin/pip" install --quiet --no-compile --disable-pip-version-check <<<"$wanted"
    echo "$wanted" >"$directory/installed"
}

generate_stubs() {
    local out=$root/src/python/placement_client/_pb generator=$root/src/python/generate_stubs.py inputs
    inputs=$(cat "$generator" "$directory/installed" "$protos"/{etcd,placement/v1}/*.proto | sha256sum)
    cmp --silent - "$out/inputs" <<<"$inputs" && return
    "$directory/bin/python" "$generator"
    # tests/tidy also reads ignored files.
    "$directory/bin/ruff" format --quiet --no-cache --no-respect-gitignore "$out"
    echo "$inputs" >"$out/inputs"
}

if [[ $# -eq 0 ]]; then
    sed -n 's/^# Usage: /usage: /p' "$0" >&2
    exit 2
fi
mkdir -p "$(dirname "$directory")"
(
    flock 9
    install_packages
    generate_stubs
) 9>"$directory.lock" >&2

# Modules are compiled when they are first imported, into a cache outside the sources. The cache replaces that of the
# standard library too, so without writes to it each start would take seconds.
unset PYTHONDONTWRITEBYTECODE
export PATH=$directory/bin:$PATH PYTHONPYCACHEPREFIX=$directory/cache/bytecode
export PYTHONPATH=$root/src/python:$root/example/redis:$root/tests/redis:$root/tests/postgres
PYTHONPATH+=${EXTRA_PYTHONPATH:+:$EXTRA_PYTHONPATH}
export RUFF_CACHE_DIR=$directory/cache/ruff MYPY_CACHE_DIR=$directory/cache/mypy
exec "$@"
