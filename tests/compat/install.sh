#!/bin/bash
# Installs kube-apiserver, kubectl and RabbitMQ from conda-forge for `make compat-test`. Does nothing when they are there.
# Usage: tests/compat/install.sh DIRECTORY
set -euo pipefail

directory=${1:?usage: tests/compat/install.sh DIRECTORY}
packages=(kubernetes-server=1.34 kubernetes-client=1.34 rabbitmq-server=4.2)

missing=0
for program in bin/kube-apiserver bin/kubectl bin/epmd lib/rabbitmq/sbin/rabbitmq-server; do
    [[ -x $directory/$program ]] || missing=1
done
[[ $missing -eq 1 ]] || exit 0

if ! installer=$(command -v micromamba || command -v mamba || command -v conda); then
    echo "compat-test: micromamba, mamba or conda is needed to install ${packages[*]}." >&2
    echo "compat-test: micromamba is a single binary: put the release of the mamba-org project on the PATH." >&2
    exit 1
fi
echo "compat-test: installing ${packages[*]} into $directory"
"$installer" create --yes --quiet --prefix "$directory" --override-channels --channel conda-forge "${packages[@]}"
