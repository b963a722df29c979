#!/bin/bash
# Probes the privileges that some ignored tests need. Prints a `--skip` argument for each test that this machine
# cannot run, and the reason on standard error.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin

has_loop_devices() {
    local work status=1
    work=$(mktemp --directory)
    mkdir "$work/mount"
    if truncate --size=8M "$work/image" && mkfs.ext4 -q -F "$work/image" &&
        mount -t ext4 -o loop "$work/image" "$work/mount"; then
        umount "$work/mount" && status=0
    fi
    rm -rf "$work"
    return $status
}

has_namespaces() {
    local isolated=(unshare --net --pid --fork --kill-child --mount-proc)
    "${isolated[@]}" ip link set lo up || "${isolated[@]}" --map-root-user ip link set lo up
}

has_packet_filter() {
    [[ $(id -u) -eq 0 ]] && unshare --net nft 'table ip probe { chain probe { ct mark 1 drop; }; }'
}

has_overlay_root() {
    [[ $(id -u) -eq 0 ]] && unshare --mount --net true && grep -q overlay /proc/filesystems
}

has_memory_cgroups() {
    "$(dirname "$0")/harness/cgroup.sh" 64 true
}

is_root() {
    [[ $(id -u) -eq 0 ]]
}

# need PROBE DESCRIPTION TEST...: skips the tests unless the probe succeeds.
need() {
    "$1" >/dev/null 2>&1 && return
    echo "skipping tests that need $2: ${*:3}" >&2
    printf -- '--skip %s\n' "${@:3}"
}

need has_loop_devices "root and loop devices" disks:: write_stalled_on_full_disk disk_images_contain power_cut_stops
need is_root "root" another_user
need has_memory_cgroups "a memory cgroup" within_the_limit
need has_namespaces "network namespaces" documents::
need has_packet_filter "root, namespaces and nftables" _dark_hosts _full_link _lossy_links
need has_overlay_root "root, namespaces and overlayfs" deb_installs
