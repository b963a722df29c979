#!/bin/bash
# Runs the failover that the README shows, in namespaces that keep its ports and processes apart.
# Usage: tests/redis/demo.sh BINARIES
set -euo pipefail
cd "$(dirname "$0")/../.."

export BIN=$1/placement-center CTL=$1/placement-ctl AGENT=$1/placement-agent PATH=$PATH:/usr/sbin
mkdir -p run
output=$(unshare --map-root-user --net --pid --fork --kill-child --mount-proc \
  bash -ec 'ip link set lo up; mount -t tmpfs none run; example/redis/demo.sh start')
primaries=$(sed -n 's/^writing to //p' <<<"$output" | sort -u | wc -l)
if ((primaries < 2)) || [[ $output != *" confirmed writes, 0 lost"* ]]; then
  echo "FAILED: the demo shows no failover without loss: $output"
  exit 1
fi
echo "ok: the demo fails over"
