#!/bin/bash
# Installs kube-apiserver, kubectl and RabbitMQ for `make compat-test`.
# Usage: tests/etcd/compat/install.sh DIRECTORY
set -euo pipefail

exec "$(dirname "$0")/../../../bin/conda.sh" "${1:?usage: tests/etcd/compat/install.sh DIRECTORY}" \
  kubernetes-server=1.34 kubernetes-client=1.34 rabbitmq-server=4.2
