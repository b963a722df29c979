#!/bin/bash
# Usage: placement-prune SET COUNT [PLACEMENT-CTL FLAG...]
set -euo pipefail
exec placement-ctl member prune "$@"
