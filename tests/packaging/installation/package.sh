#!/usr/bin/env bash
# Installs the Debian package in a throwaway overlay of this system, starts the server as its unit does,
# removes the package and checks what is left.
# Usage: tests/packaging/installation/package.sh FILE.deb
set -euo pipefail

etc=/etc/placement-center/placement-center.toml
data=/var/lib/placement-center
unit=/usr/lib/systemd/system/placement-center.service

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# Reruns this script in new mount, network and PID namespaces; `layer` adds a tmpfs overlay over the root.
in_a_copy() {
    local package=$1 name
    [[ $(id -u) -eq 0 ]] || fail "only root can install packages"
    for name in dpkg unshare ip setpriv systemd-analyze; do
        command -v "$name" >/dev/null || fail "$name is not installed: run 'bin/setup.sh test'"
    done
    unshare --mount --net true 2>/dev/null || fail "this machine does not allow mount and network namespaces"
    grep -q overlay /proc/filesystems || fail "this kernel has no overlayfs"
    exec unshare --mount --net --pid --fork --kill-child --mount-proc "$0" --layer "$(realpath "$package")"
}

layer() {
    local package=$1 work
    work=$(mktemp --directory)
    mount -t tmpfs tmpfs "$work"
    mkdir "$work/upper" "$work/work" "$work/root"
    mount -t overlay overlay -o "lowerdir=/,upperdir=$work/upper,workdir=$work/work" "$work/root"
    mount -t proc proc "$work/root/proc"
    mount --bind /dev "$work/root/dev"
    mount -t tmpfs tmpfs "$work/root/run"
    mkdir "$work/root/package"
    cp "$package" "$work/root/package/placement-center.deb"
    cp "$0" "$work/root/package/test"
    cp "$(dirname "$0")"/../../../docs/{guides/backup,getting-started/install}.md "$work/root/package/"
    ip link set lo up
    chroot "$work/root" /package/test --inside
    umount --recursive "$work"
    rmdir "$work"
}

# Starts the server with the unit's user, capabilities, directories and command.
start() {
    local command
    command=$(sed -n 's/^ExecStart=//p' "$unit")
    install --directory --owner=placement-center --group=placement-center --mode=700 "$data"
    install --directory --owner=placement-center --group=placement-center --mode=750 /var/log/placement-center
    # shellcheck disable=SC2086 # deliberate word splitting
    run "$data" setpriv --reuid=placement-center --regid=placement-center --clear-groups --no-new-privs \
        --bounding-set=-all --inh-caps=-all $command
}

# run DIRECTORY COMMAND...: starts the server in the background and waits until it is ready.
run() {
    # Do not mistake an earlier run's output for readiness.
    rm -f /run/server.out
    (cd "$1" && exec "${@:2}" >/run/server.out 2>&1) &
    server=$!
    for _ in $(seq 600); do
        grep -qs ' serving: ' /run/server.out && return
        kill -0 "$server" 2>/dev/null || fail "the server ended: $(cat /run/server.out)"
        sleep 0.1
    done
    fail "the server does not serve: $(cat /run/server.out)"
}

stop() {
    kill -TERM "$server"
    wait "$server" || fail "the server ended with $?"
}

# Runs the documented quorum-loss recovery command as root.
rescue() {
    local command
    command=$(grep -o 'runuser .* --force-new-cluster' /package/backup.md || true)
    [[ -n $command ]] || fail "the manual has no command for the loss of a majority"
    # shellcheck disable=SC2086 # deliberate word splitting
    run / $command
    [[ $(placement-ctl kv get color) == blue ]] || fail "the data did not survive the rescue"
    # The server is the only child of the program that changed the user.
    kill -TERM "$(<"/proc/$server/task/$server/children")"
    wait "$server" || fail "the rescued server ended with $?"
}

# Runs a worker with the user, the directory and the command of the template unit.
run_agent() {
    local settings user state agent output
    output=$(systemd-analyze verify placement-agent@jobs.service 2>&1) || fail "systemd-analyze verify: $output"
    [[ $output != *placement-agent* ]] || fail "systemd-analyze verify: $output"
    settings=$(sed s/%i/jobs/ "${unit%/*}/placement-agent@.service")
    user=$(sed -n 's/^User=//p' <<<"$settings")
    state=/var/lib/$(sed -n 's/^StateDirectory=//p' <<<"$settings")
    install --directory --owner="$user" --mode=700 "$state"
    cat >/etc/placement-agent/jobs.toml <<END
center = ["127.0.0.1:8871"]
cluster = "worker:main"
node = 1
data = "$state"
program = { command = ["sh", "-c", "touch $state/works; exec sleep 600"], per_shard = true }
END
    # shellcheck disable=SC2046 # deliberate word splitting
    setpriv --reuid="$user" --regid="$user" --clear-groups $(sed -n 's/^ExecStart=//p' <<<"$settings") &
    agent=$!
    for _ in $(seq 600); do
        [[ ! -e $state/works ]] || break
        placement-ctl group create jobs --shards 1 --mode assignment >/dev/null 2>&1 || sleep 0.1
    done
    [[ -e $state/works ]] || fail "the agent did not start its worker"
    placement-ctl group delete jobs >/dev/null
    kill -TERM $agent
    wait $agent || fail "the agent ended with $?"
}

inside() {
    local output
    dpkg --purge placement-center >/dev/null 2>&1 || true
    output=$(dpkg --install /package/placement-center.deb)
    [[ $output == *"installed but not started"* ]] || fail "the installation does not say what to do next: $output"
    getent passwd placement-center >/dev/null || fail "there is no user placement-center"
    [[ -z $(ls -A $data) ]] || fail "the installation bootstrapped a cluster"
    output=$(systemd-analyze verify "$unit" 2>&1) || fail "systemd-analyze verify: $output"
    [[ $output != *placement-center* ]] || fail "systemd-analyze verify: $output"
    output=$(systemd-analyze security --offline=true --threshold=20 "$unit" 2>&1) ||
        fail "the unit leaves the server too many rights: $output"
    output=$(grep '^runuser .* --check-config' /package/install.md)
    $output >/dev/null || fail "the manual's check fails before the first start"
    [[ $(stat --format=%U:%G:%a "$etc") == root:placement-center:640 ]] || fail "others can read the cluster token"

    start
    placement-ctl kv put color blue >/dev/null
    run_agent
    stop
    rescue
    [[ $(stat --format=%U "$data/identity") == placement-center ]] || fail "the data has the wrong owner"

    echo "# mine" >>"$etc"
    chmod 600 "$etc"
    dpkg --install /package/placement-center.deb >/dev/null
    grep -q '^# mine' "$etc" || fail "an upgrade replaced the configuration"
    [[ $(stat --format=%a "$etc") == 600 ]] || fail "an upgrade let others read the configuration"
    chmod 640 "$etc"
    output=$(dpkg --remove placement-center)
    [[ $output == *"data stays in $data"* ]] || fail "the removal does not say where the data is: $output"
    [[ ! -e /usr/bin/placement-center && ! -e $unit ]] || fail "the removal left programs"
    [[ -e $data/identity && -e $etc ]] || fail "the removal touched data or configuration"

    dpkg --install /package/placement-center.deb >/dev/null
    start
    [[ $(placement-ctl kv get color) == blue ]] || fail "the data did not survive the removal"
    stop
    output=$(dpkg --purge placement-center)
    [[ $output == *"Removing $data"* ]] || fail "the purge does not say that it removes the data: $output"
    [[ ! -e $data && ! -e /var/log/placement-center && ! -e /etc/placement-center ]] || fail "the purge left files"
    echo "the package installs, starts, and goes without a trace"
}

case "${1:-}" in
    --layer) layer "$2" ;;
    --inside) inside ;;
    *.deb) in_a_copy "$1" ;;
    *)
        sed -n 's/^# Usage: /usage: /p' "$0" >&2
        exit 2
        ;;
esac
