#!/bin/bash
# Installs packages from conda-forge into a directory of their own. Does nothing when they are there.
# Usage: bin/conda.sh DIRECTORY PACKAGE...
# Without arguments, only checks that an installer exists.
set -euo pipefail

if [[ $# -gt 0 && $(cat "$1/packages" 2>/dev/null) == "${*:2}" ]]; then
  exit 0
fi
if ! installer=$(command -v micromamba || command -v mamba || command -v conda); then
  echo "needs micromamba (a single binary of the mamba-org project), mamba or conda on the PATH" >&2
  exit 1
fi
if [[ $# -gt 0 ]]; then
  echo "conda.sh: installing ${*:2} into $1" >&2
  "$installer" create --yes --quiet --prefix "$1" --override-channels --channel conda-forge "${@:2}"
  echo "${*:2}" >"$1/packages"
fi
