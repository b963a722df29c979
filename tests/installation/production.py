"""Follows docs/guides/production.md on three machines, each a network namespace with an overlay of this system.

Run it with the package as its argument, in new mount, network and PID namespaces. The machines have no init and no
sshd, so functions stand in for systemctl and scp.
"""

import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

GUIDE = (Path(__file__).parents[2] / "docs/guides/production.md").read_text()
BLOCK = r"<!-- (by hand:|/\S+) on (every|the first) machine -->\n```\w+\n(.*?)```"
MACHINES = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
COMMANDS_MAX = 15
DEADLINE_S = 120
STAND_INS = r"""
scp() { local host=${*: -1}; cp "${@:1:$#-1}" "/mnt/${host%:}"; }
systemctl() {
    local name=${*: -1} unit user
    unit=$(sed "s/%i/${name#*@}/" "/usr/lib/systemd/system/${name/@*/@}.service")
    user=$(sed -n 's/^User=//p' <<<"$unit")
    env --ignore-environment --chdir=/ PATH=/usr/bin setpriv --reuid="$user" --regid="$user" --clear-groups \
        sh -c "exec $(sed -n 's/^ExecStart=//p' <<<"$unit")" &>"/run/$name.log" &
    echo $! >"/run/$name.pid"
}
"""


class Machine:
    def __init__(self, address: str, package: Path) -> None:
        self.address = address
        self.root = Path(f"/run/{address}/root")
        self.profile = STAND_INS
        script = f"""
            mkdir -p /run/{address}/{{upper,work,root}} /run/homes/{address}; cd /run/{address}
            mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
            mount -t proc proc root/proc; mount -t tmpfs tmpfs root/run; mount --rbind /dev root/dev
            mount --bind /run/homes root/mnt; mount --bind /run/homes/{address} root/root
            ip netns add {address}
            ip link add v{address} master lan up type veth peer name eth0 netns {address}
            ip -n {address} address add {address}/24 dev eth0
            ip -n {address} link set eth0 up; ip -n {address} link set lo up
        """
        subprocess.run(["bash", "-ec", script], check=True)
        shutil.copy(package, self.root / "root" / re.sub(r"_[^_]+$", "_amd64.deb", package.name))

    def run(self, command: str, deadline_s: float = 0) -> None:
        """Repeats the command until it succeeds, for at most this long."""
        end = time.monotonic() + deadline_s
        shell = ["nsenter", f"--net=/run/netns/{self.address}", "chroot", str(self.root), "bash", "-ec"]
        script = f"cd /root\n{self.profile}\n{command}"
        while subprocess.run([*shell, script], env={"PATH": "/usr/sbin:/usr/bin"}, timeout=DEADLINE_S).returncode:
            if time.monotonic() >= end:
                logs = [log.read_text() for log in self.root.glob("run/*.log")]
                sys.exit("\n".join([*logs, f"failed on {self.address}: {command}"]))
            time.sleep(1)

    def type(self, command: str) -> None:
        if command.startswith("export"):
            self.profile += command
        elif "member list" in command:
            self.run(f"[[ $({command} | grep -cE ' (leader|voter) ') == 3 ]]", DEADLINE_S)
        else:
            self.run(command, DEADLINE_S if "group create" in command else 0)


def follow_guide(machines: list[Machine]) -> None:
    blocks = re.findall(BLOCK, GUIDE, re.DOTALL)
    inputs = GUIDE.count("```") // 2 - GUIDE.count("```console")
    assert len(blocks) == inputs, "a block does not say where it belongs"
    typed = set()
    for path, where, text in blocks:
        for machine in machines if where == "every" else machines[:1]:
            if path.startswith("/"):
                (machine.root / path[1:]).write_text(text)
                continue
            for command in text.replace("\\\n", "").splitlines():
                typed.add(command)
                machine.type(command)
    assert len(typed) <= COMMANDS_MAX, typed


def check_result(machines: list[Machine]) -> None:
    first = machines[0]
    as_shop = "placement-ctl --cert certs/client-shop.crt --key certs/client-shop.key"
    query = "promtool query instant http://127.0.0.1:9090"
    first.run(f"{as_shop} cluster health -o json | grep '\"writable\": 4'", DEADLINE_S)
    first.run(f"{as_shop} user list 2>&1 | grep 'permission denied'")
    first.run("env -u PLACEMENT_CTL_CERT -u PLACEMENT_CTL_KEY placement-ctl member list 2>&1 | grep certificate")
    for machine in machines:
        machine.run("ls /var/backups/placement-center/prod-*.snap", DEADLINE_S)
    first.run(f"{query} 'sum(placement_cluster_health_known)' | grep '=> 3 '", DEADLINE_S)
    first.run("kill $(</run/placement-agent@shop.pid)")
    for alert in "PlacementShardsUnavailable", "PlacementClusterProblem":
        first.run(f"{query} ALERTS | grep {alert}", DEADLINE_S)


def main() -> None:
    subprocess.run(["bash", "-ec", "mount -t tmpfs tmpfs /run; ip link add lan up type bridge"], check=True)
    machines = [Machine(address, Path(sys.argv[1])) for address in MACHINES]
    follow_guide(machines)
    check_result(machines)


if __name__ == "__main__":
    main()
