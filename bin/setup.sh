#!/bin/bash
# Installs missing build dependencies: a C and C++ compiler (RocksDB), libclang (its bindings), and protoc with the
# well-known types (our .proto files and those of raft-rs). Names those that it cannot install or that are too old.
# A GROUP adds what one make target needs. Runs under the bash 3.2 of macOS.
# Usage: bin/setup.sh [GROUP]
set -euo pipefail

wanted=${1:-}
# A compiler may come with a wrapper, as in CXX="ccache g++".
read -r -a cc <<<"${CC:-cc}"
read -r -a cxx <<<"${CXX:-c++}"

say() { echo "setup: $*" >&2; }

fail() {
  say "$@"
  exit 1
}

# require_version NAME MINIMUM TEXT REMEDY: fails unless the first version number in TEXT is at least MINIMUM.
require_version() {
  local pattern='([0-9]+)\.([0-9]+)' major=${2%%.*} minor=${2#*.}
  [[ $3 =~ $pattern ]] || fail "$1 does not report its version: $4"
  ((BASH_REMATCH[1] > major || (BASH_REMATCH[1] == major && BASH_REMATCH[2] >= ${minor%%.*}))) ||
    fail "$1 ${BASH_REMATCH[0]} is too old, $2 or later is needed: $4"
}

# The directories in which bindgen looks for libclang, as patterns.
libclang_directories() {
  local prefix
  if prefix=$("${LLVM_CONFIG_PATH:-llvm-config}" --prefix 2>/dev/null); then
    echo "$prefix/lib*"
  fi
  if prefix=$(xcode-select --print-path 2>/dev/null); then
    printf '%s\n' "$prefix/usr/lib" "$prefix/Toolchains/XcodeDefault.xctoolchain/usr/lib"
  fi
  tr : '\n' <<<"${LD_LIBRARY_PATH:-}"
  printf '%s\n' /usr{,/local}/'lib*'{,'/*','/*/*'} '/usr/local/llvm*/lib*'
}

# holds_libclang DIRECTORY. libclang-cpp is another library.
holds_libclang() {
  compgen -G "$1/libclang.so*" || compgen -G "$1/libclang-[0-9]*.so*" || compgen -G "$1/libclang.dylib"
} >/dev/null

has_libclang() {
  [ -n "${LIBCLANG_PATH:-}" ] && return 0
  local directory has_library=false has_headers=false
  while read -r directory; do
    holds_libclang "$directory" && has_library=true
    # libclang needs its own stddef.h and similar headers, which Debian and Fedora package separately.
    compgen -G "$directory/clang/*/include/stddef.h" >/dev/null && has_headers=true
    $has_library && $has_headers && return 0
  done <<<"$(libclang_directories)"
  return 1
}

# native_name MANAGER PACKAGE: what that package manager calls a build dependency.
native_name() {
  case $1:$2 in
    dnf:build-essential) echo gcc-c++ ;;
    dnf:libclang-dev) echo clang-devel ;;
    dnf:protobuf-compiler) echo protobuf-compiler ;;
    dnf:libprotobuf-dev) echo protobuf-devel ;;
    pacman:build-essential) echo base-devel ;;
    pacman:libclang-dev) echo clang ;;
    pacman:*protobuf* | brew:*protobuf*) echo protobuf ;;
  esac
}

# protoc usually ships with the well-known types (google/protobuf/*.proto); Debian packages them separately.
has_well_known_types() {
  echo 'syntax = "proto3"; import "google/protobuf/descriptor.proto";' |
    "${PROTOC:-protoc}" --proto_path=/dev --descriptor_set_out=/dev/null /dev/stdin >/dev/null 2>&1
}

missing_packages() {
  if ! command -v "${cxx[0]}" >/dev/null || ! command -v "${cc[0]}" >/dev/null; then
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
    python3 -c 'import ensurepip' >/dev/null 2>&1 || echo python3-venv
  fi
  # These add only what one example or make target needs.
  if [ "$wanted" = redis ]; then
    command -v redis-server >/dev/null || echo redis-server
    command -v openssl >/dev/null || echo openssl
    command -v curl >/dev/null || echo curl
    command -v ip >/dev/null || [ -x /usr/sbin/ip ] || echo iproute2
  elif [ "$wanted" = redis-clients ]; then
    command -v php >/dev/null || echo php-cli
    php -r 'require "Predis/autoload.php";' >/dev/null 2>&1 || echo php-predis
    command -v ruby >/dev/null || echo ruby
    ruby -e 'require "redis"' 2>/dev/null || echo ruby-redis
    command -v prometheus-redis-exporter >/dev/null || echo prometheus-redis-exporter
  elif [ "$wanted" = postgres ]; then
    compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || echo postgresql
    command -v ip >/dev/null || [ -x /usr/sbin/ip ] || echo iproute2
  elif [ "$wanted" = kafka ]; then
    command -v kcat >/dev/null || echo kcat
  elif [ "$wanted" = sarama ]; then
    command -v go >/dev/null || echo golang-go
    [ -d /usr/share/gocode/src/github.com/Shopify/sarama ] || echo golang-github-shopify-sarama-dev
  elif [ "$wanted" = kafka-clients ]; then
    command -v ip >/dev/null || [ -x /usr/sbin/ip ] || echo iproute2
  elif [ "$wanted" = mqtt ]; then
    command -v mosquitto >/dev/null || [ -x /usr/sbin/mosquitto ] || echo mosquitto
    command -v mosquitto_pub >/dev/null || echo mosquitto-clients
  elif [ "$wanted" = lookup ]; then
    command -v haproxy >/dev/null || [ -x /usr/sbin/haproxy ] || echo haproxy
    command -v dnsmasq >/dev/null || [ -x /usr/sbin/dnsmasq ] || echo dnsmasq-base
    command -v dig >/dev/null || echo bind9-dnsutils
    command -v protoc-gen-go >/dev/null || echo protoc-gen-go
  elif [ "$wanted" = systemd ]; then
    command -v systemd-nspawn >/dev/null || echo systemd-container
    command -v mmdebstrap >/dev/null || echo mmdebstrap
    command -v ssh-keygen >/dev/null || echo openssh-client
  elif [ "$wanted" = lint ]; then
    command -v shellcheck >/dev/null || echo shellcheck
  elif [[ ! $wanted =~ ^(python|pgo)?$ ]]; then
    compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' >/dev/null || compgen -G '/usr/lib*/faketime' >/dev/null ||
      [ -d /usr/local/lib/faketime ] || echo libfaketime
    command -v nginx >/dev/null || [ -x /usr/sbin/nginx ] || echo nginx
    command -v openssl >/dev/null || echo openssl
    command -v redis-server >/dev/null || echo redis-server
    command -v jq >/dev/null || echo jq
    command -v zstd >/dev/null || echo zstd
    command -v etcdctl >/dev/null || echo etcd-client
    command -v etcd >/dev/null || echo etcd-server
    command -v curl >/dev/null || echo curl
    command -v python3 >/dev/null || echo python3
    command -v dpkg-shlibdeps >/dev/null || echo dpkg-dev
    command -v systemd-analyze >/dev/null || echo systemd
    command -v ip >/dev/null || [ -x /usr/sbin/ip ] || echo iproute2
    command -v nft >/dev/null || [ -x /usr/sbin/nft ] || echo nftables
    command -v iptables >/dev/null || [ -x /usr/sbin/iptables ] || echo iptables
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
    command -v dig >/dev/null || echo bind9-dnsutils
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

# name_missing PACKAGE...: for a system without apt.
name_missing() {
  local installer package names
  say "missing packages: $* (Debian names)"
  for installer in "dnf install" "pacman -S" "brew install"; do
    command -v "${installer% *}" >/dev/null || continue
    names=$(for package in "$@"; do native_name "${installer% *}" "$package"; done | sort -u | xargs)
    [ -z "$names" ] || say "for those of the build, run: $installer $names"
  done
  fail "install them with this system's package manager, then try again"
}

install_packages() {
  local service missing as_root=(env)
  command -v apt-get >/dev/null || name_missing "$@"
  if [ "$(id -u)" -ne 0 ]; then
    command -v sudo >/dev/null || fail "packages are missing; run as root: apt-get install --yes $*"
    as_root=(sudo)
  fi

  # Suites that run side by side take turns, because apt-get would fail.
  exec 9<"$(command -v apt-get)"
  flock 9
  say "installing $*"
  "${as_root[@]}" apt-get update --quiet --quiet
  "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive \
    apt-get install --yes --quiet --quiet --no-install-recommends "$@" 9<&-

  # These packages start a server. The tests need only the binaries.
  for service in nginx etcd haproxy mosquitto postgresql prometheus{,-redis-exporter} redis-server redis-sentinel; do
    if [[ " $* " =~ \ $service(-server)?\  ]] && [ -d /run/systemd/system ]; then
      "${as_root[@]}" systemctl disable --now "$service"
    fi
  done

  missing=$(missing_packages | xargs)
  [ -z "$missing" ] || fail "still missing after the installation: $missing"
}

command -v cargo >/dev/null ||
  fail "cargo is not on the PATH: install the Rust toolchain (https://rustup.rs), then try again"
require_version Rust "$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$(dirname "$0")/../Cargo.toml")" \
  "$("${RUSTC:-rustc}" --version)" "run rustup update, or see https://rustup.rs"
if [ -n "${LIBCLANG_PATH:-}" ] && [ ! -f "$LIBCLANG_PATH" ] && ! holds_libclang "$LIBCLANG_PATH"; then
  fail "LIBCLANG_PATH is $LIBCLANG_PATH, which has no libclang"
fi
for variable in CC CXX PROTOC; do
  program=${!variable:-}
  [ -z "$program" ] || command -v "$program" >/dev/null || command -v "${program%% *}" >/dev/null ||
    fail "$variable is $program, which is not a program"
done
if [ "$wanted" = test ] && [ "$(uname -s)" != Linux ]; then
  fail "the tests need Linux"
fi

# Like Rust, Node.js is not installed here, because Debian's is too old.
if [[ $wanted =~ ^(lint|kafka-clients|redis-clients)$ ]]; then
  remedy="put Node.js 26 and its npm on the PATH, see https://nodejs.org"
  hash node npm 2>/dev/null || fail "node or npm is missing: $remedy"
  require_version Node.js 26.0 "$(node --version)" "$remedy"
fi

read -r -a packages <<<"$(missing_packages | xargs)"
[ -z "${packages[*]:-}" ] || install_packages "${packages[@]}"

require_version protoc 3.12 "$("${PROTOC:-protoc}" --version)" "name a newer one in PROTOC"
if [ -z "${ROCKSDB_LIB_DIR:-}" ]; then
  "${cxx[@]}" -std=c++20 -fsyntax-only -x c++ - <<<'static_assert(__cplusplus >= 202002L);' 2>/dev/null ||
    fail "${cxx[*]} does not compile C++20, which RocksDB needs: name GCC 11, Clang 10 or a later one in CXX"
fi
if [ -n "$wanted" ]; then
  require_version Python 3.11 "$(python3 --version)" "put a newer python3 on the PATH"
fi
if [ "$wanted" = test ]; then
  require_version etcd 3.4 "$(ETCDCTL_API=3 etcdctl version)" "put a newer etcd and etcdctl on the PATH"
elif [ "$wanted" = lint ]; then
  { cargo fmt --version && cargo clippy --version; } >/dev/null || fail "run: rustup component add rustfmt clippy"
elif [ "$wanted" = pgo ]; then
  "$(dirname "$0")/profdata.sh" --version >/dev/null 2>&1 ||
    fail "the llvm-profdata of this Rust toolchain is missing; run: rustup component add llvm-tools"
fi
