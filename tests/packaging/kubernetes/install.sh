#!/bin/bash
# Installs Kubernetes, Helm and Compose for `make chart-test`.
# Usage: tests/packaging/kubernetes/install.sh DIRECTORY
set -euo pipefail

exec "$(dirname "$0")/../../../bin/conda.sh" "${1:?usage: tests/packaging/kubernetes/install.sh DIRECTORY}" \
  kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm=4.2 docker-compose=5
