#!/bin/bash
# Installs Redis 8, Valkey and the clients for Node.js below DIRECTORY, for `make redis-test` and `make bench-redis`.
# Usage: tests/redis/install.sh DIRECTORY
set -euo pipefail
cd "$(dirname "$0")/../.."

tools=${1:?usage: tests/redis/install.sh DIRECTORY}
bin/conda.sh "$tools/redis8" redis-server=8
bin/conda.sh "$tools/valkey" valkey-server=9
install -D -m 644 -t "$tools/redis-clients" tests/redis/clients/{package.json,client.js}
npm install --prefix "$tools/redis-clients" --ignore-scripts --no-audit --no-fund --loglevel=error
