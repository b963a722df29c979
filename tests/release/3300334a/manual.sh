#!/bin/bash
# The blocks of the manual that run on one machine. Sourced by ../samples.sh.
set -euo pipefail

page quick-start 1 2 3
page group-policy
page quick-start 4 5
page troubleshooting
page placement-ctl
page api
page load-balancing 1
page operations
page security 1
page broker-metadata
page backup
page upgrade
page quick-start 6
page hooks
page maintenance
page build-a-broker
page state-machines
