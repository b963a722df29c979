#!/bin/bash
# Installs the Kafka clients for Node.js and Python into DIRECTORY, for `make kafka-test` and `make bench-kafka`.
# Usage: tests/kafka/install.sh DIRECTORY
set -euo pipefail
cd "$(dirname "$0")/../.."

clients=${1:?usage: tests/kafka/install.sh DIRECTORY}

# pip_install SUBDIRECTORY REQUIREMENTS
pip_install() {
  bin/python.sh pip install --quiet --disable-pip-version-check --upgrade --target "$clients/$1" --requirement "$2"
}

install -D -m 644 -t "$clients" tests/kafka/{package.json,client.js}
npm install --prefix "$clients" --ignore-scripts --no-audit --no-fund --loglevel=error
pip_install python tests/kafka/requirements.txt
pip_install quix tests/kafka/requirements-quix.txt
pip_install faust tests/kafka/requirements-faust.txt
