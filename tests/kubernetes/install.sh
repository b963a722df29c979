#!/bin/bash
# Installs Kubernetes, Helm and Compose from conda-forge for `make chart-test`. Does nothing when they are there.
# Usage: tests/kubernetes/install.sh DIRECTORY
set -euo pipefail

directory=${1:?usage: tests/kubernetes/install.sh DIRECTORY}
packages=(kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm=4.2 docker-compose=5)

missing=0
for program in kube-apiserver kube-controller-manager kubectl helm docker-compose; do
  [[ -x $directory/bin/$program ]] || missing=1
done
[[ $missing -eq 1 ]] || exit 0

if ! installer=$(command -v micromamba || command -v mamba || command -v conda); then
  echo "chart-test: micromamba, mamba or conda is needed to install ${packages[*]}." >&2
  exit 1
fi
echo "chart-test: installing ${packages[*]} into $directory"
"$installer" create --yes --quiet --prefix "$directory" --override-channels --channel conda-forge "${packages[@]}"
