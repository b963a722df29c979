#!/bin/bash
# Runs the tests of the Debian package on machines with a live systemd, in namespaces that end with them.
# Usage: tests/systemd/run.sh DIRECTORY PROGRAMS RELEASE [UNITTEST ARGUMENT...]
# DIRECTORY keeps the machines' system between runs, PROGRAMS holds the three binaries and examples/tiny_broker, and
# RELEASE is the commit to upgrade from. OLD_PROGRAMS names that release's binaries (default: PROGRAMS), and PACKAGE
# another package to test.
# Without arguments, only checks that this machine can run the tests.
set -euo pipefail
cd "$(dirname "$0")/../.."

packages=systemd,systemd-sysv,dbus,redis-server,openssl,curl,procps,iproute2,openssh-server,prometheus
# The kernel offers cgroup version 2 even where the system uses version 1. Its root here is the caller's own group.
isolated=(unshare --cgroup --net --pid --fork --kill-child --mount-proc sh -ec
  'mount -t tmpfs tmpfs /sys/fs/cgroup; mount -t cgroup2 cgroup2 /sys/fs/cgroup; exec "$@"' sh)

if ! grep -qsx ID=debian /etc/os-release || ! grep -qw overlay /proc/filesystems ||
  ! "${isolated[@]}" test -w /sys/fs/cgroup 2>/dev/null; then
  echo "needs Debian, root, overlayfs, namespaces and cgroups" >&2
  exit 1
elif [[ $# -eq 0 ]]; then
  exit
elif [[ $# -lt 3 ]]; then
  sed -n 's/^# Usage: /usage: /p' "$0" >&2
  exit 2
fi
mkdir -p "$1"
directory=$(realpath "$1")
work=$(mktemp --directory "$directory/run.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT

# The programs were linked against this release's libraries.
suite=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
SYSTEM=$directory/$suite-$(cksum <<<"$packages" | cut -d ' ' -f 1)
if [[ ! -e $SYSTEM ]]; then
  echo "systemd-test: installing Debian into $SYSTEM" >&2
  unshare --mount mmdebstrap --quiet --variant=apt --dpkgopt=force-unsafe-io --include=$packages "$suite" "$work/system"
  mv "$work/system" "$SYSTEM"
fi

# package SOURCES PROGRAMS NAME: builds a Debian package, and prints its path.
package() {
  local programs
  programs=$(realpath "$2")
  BIN=$programs/placement-center CTL=$programs/placement-ctl DIST=$work/$3 FAST=1 "$1/bin/dist.sh" | grep '\.deb$'
}

PACKAGE=${PACKAGE:-$(package . "$2" new)}
if git cat-file -e "$3" 2>/dev/null; then
  git archive --prefix=released/ "$3" | tar --extract --directory "$work"
  OLD_PACKAGE=$(package "$work/released" "${OLD_PROGRAMS:-$2}" old)
else
  echo "skipping the upgrade from $3, which needs the git history"
  OLD_PACKAGE=$PACKAGE
fi
PROGRAMS=$(realpath "$2")
export SYSTEM PACKAGE OLD_PACKAGE PROGRAMS EXTRA_PYTHONPATH=$PWD/example/deploy PATH=$PATH:/usr/sbin
# The packages are installed first, because the namespace has no network.
bin/python.sh true
"${isolated[@]}" bin/python.sh python -m unittest discover --verbose --start-directory tests/systemd "${@:4}"
