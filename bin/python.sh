#!/usr/bin/env bash
# Runs a command in the repository's Python environment: the packages of requirements.txt, and the package `placement`,
# generated from placement.proto. Installs both into target/python when they are missing or outdated.
# Usage: bin/python.sh COMMAND [ARGUMENT...]
set -euo pipefail

root=$(realpath "$(dirname "$0")/..")
directory=$(cd "$root" && realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/python")
protos=$root/src/protocol/proto

install_packages() {
    cmp --silent "$root/requirements.txt" "$directory/requirements.txt" && return
    echo "python.sh: installing requirements.txt into $directory" >&2
    if ! python3 -c 'import sys, ensurepip; sys.exit(sys.version_info < (3, 11))'; then
        echo "python.sh: Python 3.11 or later with venv is needed; bin/setup.sh python installs it" >&2
        exit 1
    fi
    python3 -m venv --clear "$directory"
    "$directory/bin/pip" install --quiet --disable-pip-version-check --requirement "$root/requirements.txt"
    cp "$root/requirements.txt" "$directory/"
}

generate_stubs() {
    local out=$directory/generated
    cmp --silent "$protos/placement/v1/placement.proto" "$out/placement.proto" && return
    mkdir -p "$out"
    "$directory/bin/python" -m grpc_tools.protoc --proto_path="$protos" --python_out="$out" --pyi_out="$out" \
        --grpc_python_out="$out" placement/v1/placement.proto
    cp "$protos/placement/v1/placement.proto" "$out/"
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

export PATH=$directory/bin:$PATH PYTHONDONTWRITEBYTECODE=1
export PYTHONPATH=$directory/generated:$root/example/redis:$root/tests/redis MYPYPATH=$directory/generated
export RUFF_CACHE_DIR=$directory/cache/ruff MYPY_CACHE_DIR=$directory/cache/mypy
exec "$@"
