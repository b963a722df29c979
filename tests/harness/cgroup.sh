#!/bin/bash
# Runs a program in a new memory cgroup below the current one, and removes the cgroup when the program has ended.
# Usage: tests/harness/cgroup.sh MIB PROGRAM [ARGUMENT...]
set -euo pipefail

own=$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)
if [[ -n $own ]]; then
  group=/sys/fs/cgroup/memory$own/placement-test-$$ limit=memory.limit_in_bytes
else
  # In version 2, a cgroup with processes cannot have children with a controller.
  group=/sys/fs/cgroup/placement-test-$$ limit=memory.max
fi
mkdir "$group"
(tail --pid=$$ --sleep-interval=0.2 --follow /dev/null && rmdir "$group") &>/dev/null &
echo $(($1 << 20)) >"$group/$limit"
echo $$ >"$group/cgroup.procs"
exec "${@:2}"
