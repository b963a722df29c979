#!/bin/bash
# Runs the tests of the chart and the Compose file in new network, mount and PID namespaces, which end with them.
# Usage: tests/packaging/kubernetes/run.sh TOOLS PROGRAMS [UNITTEST ARGUMENT...]
# TOOLS is the directory of install.sh, and PROGRAMS holds the three binaries and examples/tiny_broker.
# IMAGE_USR names the /usr of the containers (default: this machine's).
set -euo pipefail

if [[ $# -lt 2 ]]; then
  sed -n 's/^# Usage: /usage: /p' "$0" >&2
  exit 2
fi
if [[ $(id -u) -ne 0 ]]; then
  echo "chart-test: only root can create the containers' namespaces and run them as another user" >&2
  exit 1
fi
PATH=$(realpath "$1")/bin:$PATH:/usr/sbin:/sbin
PROGRAMS=$(realpath "$2")
cd "$(dirname "$0")"
PYTHONPATH=$(realpath ../../../example/deploy)
export PROGRAMS PYTHONPATH
exec unshare --net --pid --fork --kill-child --mount-proc \
  python3 -B -m unittest discover --verbose --failfast "${@:3}"
