#!/bin/bash
# The blocks of the manual that run on one machine. Sourced by ../samples.sh.
set -euo pipefail

page quick-start 1 2 3 4 5
page troubleshooting
page placement-ctl
page api
placement-ctl snapshot save backup.snap
page operations 5 9
page quick-start 6
