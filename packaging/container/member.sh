#!/bin/bash
# Usage: placement-member run [SERVER FLAG...] | placement-member restore [RESTORE FLAG...] <BACKUP
set -euo pipefail
exec placement-center member "$@"
