#!/bin/bash
# Usage: placement-backup DIRECTORY NAME KEEP | placement-backup list DIRECTORY
set -euo pipefail
[ "$# ${1:-}" != "2 list" ] || exec placement-ctl snapshot scan "$2"
exec placement-ctl snapshot rotate "$@"
