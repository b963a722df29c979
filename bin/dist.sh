#!/usr/bin/env bash
# Packages the build as DIST/placement-center-VERSION-linux-ARCH.tar.gz, and as a .deb if dpkg-deb is installed.
# With `wheel`, it packages the Python client instead. Each package gets a .sha256 file.
# Usage: bin/dist.sh [wheel]    DIST (default: target/dist) receives the packages; BIN, CTL and AGENT name the binaries
# FAST=1 compresses as little as possible, for tests.
set -euo pipefail
cd "$(dirname "$0")/.."

target=${CARGO_TARGET_DIR:-target}
bin=${BIN:-$target/release/placement-center}
ctl=${CTL:-$target/release/placement-ctl}
agent=${AGENT:-$(dirname "$bin")/placement-agent}
dist=${DIST:-$target/dist}
version=$(sed -n 's/^version = //p' version.ini)
machine=$(uname -m)
name=placement-center-$version-linux-$machine

# finish PACKAGE: writes its checksum for `sha256sum --check`, and prints its path.
finish() {
    (cd "$dist" && sha256sum "$1" >"$1.sha256")
    echo "$dist/$1"
}

if [[ $* == wheel ]]; then
    wheel=$(bin/python.sh hatchling build --target wheel --directory "$dist" 2>&1) || { echo "$wheel" >&2 && exit 1; }
    finish "${wheel##*/}"
    exit
elif [[ $# -ne 0 ]]; then
    sed -n 's/^# Usage: /usage: /p' "$0" >&2
    exit 2
fi
for program in "$bin" "$ctl" "$agent"; do
    if [[ ! -x $program ]]; then
        echo "dist.sh: $program not found; build it first: make build" >&2
        exit 1
    fi
done
mkdir -p "$dist"
work=$(mktemp -d "$dist/.packing.XXXXXX")
trap 'rm -rf "$work"' EXIT

# copy FILE TARGET: installs a world-readable file and its parent directories.
copy() {
    install -D --mode=644 "$1" "$2"
}

# Installs the binaries without debug information, which is most of their size.
programs() {
    install -D --mode=755 --strip "$bin" "$1/placement-center"
    install -D --mode=755 --strip "$ctl" "$1/placement-ctl"
    install -D --mode=755 --strip "$agent" "$1/placement-agent"
}

# protos DIRECTORY: installs the definitions of the client APIs.
protos() {
    local file
    for file in src/protocol/proto/{etcd,placement/v1}/*.proto src/protocol/proto/shard_of.tsv; do
        copy "$file" "$1/${file#src/protocol/proto/}"
    done
}

# examples DIRECTORY: installs the Redis, PostgreSQL and Python examples.
examples() {
    local file
    for file in example/redis/{agent.toml,redis.conf,client.py} example/postgres/{agent.toml,haproxy.cfg} \
        example/python/worker.py; do
        copy "$file" "$1/${file#example/}"
    done
    install --mode=755 example/redis/redis.sh "$1/redis/"
    install --mode=755 example/postgres/postgres.sh "$1/postgres/"
}

# completions BASH ZSH FISH: writes the completion files of these shells.
completions() {
    local file shells=(bash zsh fish)
    for file in "$@"; do
        mkdir -p "$(dirname "$file")"
        "$ctl" completion "${shells[0]}" >"$file"
        chmod 644 "$file"
        shells=("${shells[@]:1}")
    done
}

documents() {
    local file
    find ./*.md docs -type f | while read -r file; do
        copy "$file" "$1/$file"
    done
}

# The packaged configuration: the default file with system paths. Fails if a key is not found.
installed_configuration() {
    local file=$1 change key
    copy config/placement-center.toml "$file"
    for change in data_path=/var/lib/placement-center log_path=/var/log/placement-center \
        log_config=/etc/placement-center/log4rs.yaml; do
        key=${change%%=*}
        grep -q "^$key = " "$file"
        sed -i "s|^$key = .*|$key = \"${change#*=}\"|" "$file"
    done
}

pack_tar() {
    local root=$work/$name
    programs "$root/bin"
    copy config/placement-center.toml "$root/config/placement-center.toml"
    copy config/log4rs.yaml "$root/config/log4rs.yaml"
    copy config/placement-agent.toml "$root/config/placement-agent.toml"
    cp -r config/monitoring "$root/config/"
    protos "$root/proto"
    examples "$root/example"
    copy packaging/placement-center.service "$root/systemd/placement-center.service"
    copy packaging/placement-agent@.service "$root/systemd/placement-agent@.service"
    completions "$root/completions/placement-ctl.bash" "$root/completions/_placement-ctl" \
        "$root/completions/placement-ctl.fish"
    documents "$root"
    copy LICENSE "$root/LICENSE"
    tar --create --owner=0 --group=0 --numeric-owner --sort=name --directory "$work" "$name" |
        gzip ${FAST:+-1} >"$dist/$name.tar.gz"
    finish "$name.tar.gz"
}

# dependencies ROOT: the packages of the shared libraries that the binaries need.
dependencies() {
    mkdir -p "$work/libraries/debian"
    touch "$work/libraries/debian/control"
    local programs=("$(realpath "$1")"/usr/bin/*)
    (cd "$work/libraries" && dpkg-shlibdeps -O "${programs[@]}" 2>/dev/null) | sed 's/^shlibs:Depends=//'
}

pack_deb() {
    local root=$work/deb architecture documents size depends
    architecture=$(dpkg --print-architecture)
    documents=$root/usr/share/doc/placement-center
    programs "$root/usr/bin"
    installed_configuration "$root/etc/placement-center/placement-center.toml"
    copy config/log4rs.yaml "$root/etc/placement-center/log4rs.yaml"
    copy packaging/placement-center.service "$root/usr/lib/systemd/system/placement-center.service"
    copy packaging/placement-agent@.service "$root/usr/lib/systemd/system/placement-agent@.service"
    mkdir "$root/etc/placement-agent"
    completions "$root/usr/share/bash-completion/completions/placement-ctl" \
        "$root/usr/share/zsh/vendor-completions/_placement-ctl" \
        "$root/usr/share/fish/vendor_completions.d/placement-ctl.fish"
    documents "$documents"
    copy packaging/debian/copyright "$documents/copyright"
    mkdir "$documents/examples"
    cp -r config/monitoring config/placement-agent.toml "$documents/examples/"
    examples "$documents/examples"
    protos "$root/usr/share/placement-center/proto"
    size=$(du --summarize --apparent-size --block-size=1024 "$root" | cut -f 1)
    depends=$(dependencies "$root")
    mkdir "$root/DEBIAN"
    sed -e "s/@VERSION@/$version/" -e "s/@ARCHITECTURE@/$architecture/" -e "s/@SIZE@/$size/" \
        -e "s/@DEPENDS@/$depends/" packaging/debian/control >"$root/DEBIAN/control"
    install --mode=644 packaging/debian/conffiles "$root/DEBIAN/"
    install --mode=755 packaging/debian/{postinst,prerm,postrm} "$root/DEBIAN/"
    chmod --recursive u=rwX,go=rX "$root"
    dpkg-deb --root-owner-group -z3 ${FAST:+-Zgzip -z1} \
        --build "$root" "$dist/placement-center_${version}_$architecture.deb" >/dev/null
    finish "placement-center_${version}_$architecture.deb"
}

pack_tar
if command -v dpkg-deb >/dev/null && command -v dpkg-shlibdeps >/dev/null; then
    pack_deb
else
    echo "dist.sh: no .deb: dpkg-deb and dpkg-shlibdeps are not installed (Debian package dpkg-dev)" >&2
fi
