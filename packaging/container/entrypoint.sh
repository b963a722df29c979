#!/bin/bash
# The image's entry point. Arguments that start with a flag are the server's, and any others are a command.
set -euo pipefail

[[ ${1:--} != -* ]] || set -- placement-center "$@"
exec "$@"
