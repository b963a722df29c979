#!/bin/bash
# Installs missing build dependencies: a C and C++ compiler (RocksDB), libclang (its bindings), and protoc with the
# well-known types (the .proto files). Returns quickly if all are present. `test` adds the dependencies of
# `make test`, and `browser` those of the console tests.
set -euo pipefail

wanted=${1:-}

say() { echo "setup: $*" >&2; }

has_libclang() {
  [ -n "${LIBCLANG_PATH:-}" ] && return 0
  local found
  found=$(compgen -G '/usr/lib/llvm-*/lib/libclang*.so*' || compgen -G '/usr/lib/*/libclang*.so*' || true)
  [ -n "$found" ] || return 1
  # libclang needs its own stddef.h and similar headers, which Debian packages separately.
  compgen -G '/usr/lib/llvm-*/lib/clang/*/include/stddef.h' >/dev/null ||
    compgen -G '/usr/lib/clang/*/include/stddef.h' >/dev/null
}

# protoc usually ships with the well-known types (google/protobuf/*.proto); Debian packages them separately.
has_well_known_types() {
  echo 'syntax = "proto3"; import "google/protobuf/descriptor.proto";' |
    "${PROTOC:-protoc}" --proto_path=/dev --descriptor_set_out=/dev/null /dev/stdin 2>/dev/null
}

missing_packages() {
  if ! command -v "${CXX:-c++}" >/dev/null || ! command -v "${CC:-cc}" >/dev/null; then
    echo build-essential
  fi
  if ! command -v "${PROTOC:-protoc}" >/dev/null; then
    printf '%s\n' protobuf-compiler libprotobuf-dev
  elif ! has_well_known_types; then
    echo libprotobuf-dev
  fi
  if ! has_libclang; then
    echo libclang-dev
  fi
  # For bin/python.sh. `python` adds only this.
  if [ -n "$wanted" ]; then
    python3 -c 'import ensurepip' 2>/dev/null || echo python3-venv
  fi
  # These add only what one example or make target needs.
  if [ "$wanted" = redis ]; then
    command -v redis-server >/dev/null || echo redis-server
    command -v redis-sentinel >/dev/null || echo redis-sentinel
    command -v curl >/dev/null || echo curl
    command -v ip >/dev/null || [ -x /usr/sbin/ip ] || echo iproute2
  elif [ "$wanted" = postgres ]; then
    compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || echo postgresql
    command -v ip >/dev/null || [ -x /usr/sbin/ip ] || echo iproute2
  elif [ "$wanted" = mqtt ]; then
    command -v mosquitto >/dev/null || [ -x /usr/sbin/mosquitto ] || echo mosquitto
    command -v mosquitto_pub >/dev/null || echo mosquitto-clients
  elif [ "$wanted" = lookup ]; then
    command -v haproxy >/dev/null || [ -x /usr/sbin/haproxy ] || echo haproxy
    command -v dig >/dev/null || echo bind9-dnsutils
    command -v protoc-gen-go >/dev/null || echo protoc-gen-go
  elif [ "$wanted" = lint ]; then
    command -v shellcheck >/dev/null || echo shellcheck
    command -v npm >/dev/null || echo npm
  elif [ -n "$wanted" ] && [ "$wanted" != python ]; then
    compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' >/dev/null || [ -d /usr/lib/faketime ] ||
      [ -d /usr/local/lib/faketime ] || echo libfaketime
    command -v nginx >/dev/null || [ -x /usr/sbin/nginx ] || echo nginx
    command -v openssl >/dev/null || echo openssl
    command -v jq >/dev/null || echo jq
    command -v zstd >/dev/null || echo zstd
    command -v etcdctl >/dev/null || echo etcd-client
    command -v etcd >/dev/null || echo etcd-server
    command -v curl >/dev/null || echo curl
    command -v python3 >/dev/null || echo python3
    command -v dpkg-shlibdeps >/dev/null || echo dpkg-dev
    command -v systemd-analyze >/dev/null || echo systemd
    command -v ip >/dev/null || [ -x /usr/sbin/ip ] || echo iproute2
    command -v mkfs.ext4 >/dev/null || [ -x /usr/sbin/mkfs.ext4 ] || echo e2fsprogs
    command -v mount >/dev/null || echo mount
    type -P kill >/dev/null || echo procps
  fi
  if [ "$wanted" = browser ]; then
    command -v chromium >/dev/null || echo chromium
    command -v chromedriver >/dev/null || echo chromium-driver
  fi
  # `chart` adds the dependencies of `make chart-test`.
  if [ "$wanted" = chart ]; then
    command -v bwrap >/dev/null || echo bubblewrap
    command -v socat >/dev/null || echo socat
  fi
  # `installation` adds the dependencies of `make installation-test`.
  if [ "$wanted" = installation ]; then
    command -v prometheus >/dev/null || echo prometheus
    # Debian 12 ships promtool in the prometheus package, later releases in one of its own.
    if ! command -v promtool >/dev/null && apt-cache show promtool >/dev/null 2>&1; then
      echo promtool
    fi
    command -v zsh >/dev/null || echo zsh
    command -v fish >/dev/null || echo fish
  fi
}

if ! command -v cargo >/dev/null; then
  say "cargo is not on the PATH: install the Rust toolchain (https://rustup.rs), then try again"
  exit 1
fi

mapfile -t packages < <(missing_packages)
if [ "${#packages[@]}" -eq 0 ]; then
  exit 0
fi

if ! command -v apt-get >/dev/null; then
  say "missing packages: ${packages[*]} (Debian names)"
  say "install them with this system's package manager, then try again"
  exit 1
fi

as_root=()
if [ "$(id -u)" -ne 0 ]; then
  if ! command -v sudo >/dev/null; then
    say "missing packages: ${packages[*]}"
    say "run as root: apt-get install --yes ${packages[*]}"
    exit 1
  fi
  as_root=(sudo)
fi

say "installing ${packages[*]}"
"${as_root[@]}" apt-get update --quiet --quiet
"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive \
  apt-get install --yes --quiet --quiet --no-install-recommends "${packages[@]}"

# These packages start a server. The tests need only the binaries.
for service in nginx etcd haproxy mosquitto postgresql prometheus redis-server redis-sentinel; do
  if [[ " ${packages[*]} " =~ \ $service(-server)?\  ]] && [ -d /run/systemd/system ]; then
    "${as_root[@]}" systemctl disable --now "$service"
  fi
done

mapfile -t packages < <(missing_packages)
if [ "${#packages[@]}" -ne 0 ]; then
  say "still missing after the installation: ${packages[*]}"
  exit 1
fi
