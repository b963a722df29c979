"""Debian machines under systemd-nspawn, on a network of their own. run.sh provides the namespaces and the variables."""

import functools
import os
import shutil
import signal
import subprocess
import time
import unittest
import uuid
from pathlib import Path

DEADLINE_SECONDS = 120
RETRY_SECONDS = 0.3
POWER_OFF = signal.SIGRTMIN + 4
DIRECTORIES = ["/var/lib/placement-center", "/var/log/placement-center", "/var/backups/placement-center"]


def on_host(script: str) -> None:
    subprocess.run(["bash", "-ec", script], check=True, timeout=DEADLINE_SECONDS)


@functools.cache
def create_network() -> None:
    on_host("mount -t tmpfs tmpfs /run; ip link add lan up type bridge; ssh-keygen -qN '' -t ed25519 -f /run/key")


class Machine:
    """Has the addresses that the guides give to member `number` and to the Redis server of that number."""

    def __init__(self, test: unittest.TestCase, number: int = 1) -> None:
        create_network()
        self.number = number
        # What the administrator has exported.
        self.profile = ""
        self._root = Path(f"/run/m{number}/root")
        self._cgroup = Path(f"/sys/fs/cgroup/placement-test-{uuid.uuid4()}")
        on_host(f"""
            mkdir -p /run/m{number}/{{root,upper,work}}; cd /run/m{number}
            mount -t overlay overlay -o "lowerdir=$SYSTEM,upperdir=upper,workdir=work" root; cd root
            install -D -m 600 /run/key root/.ssh/id_ed25519; cp /run/key.pub root/.ssh/authorized_keys
            chroot . systemctl --quiet enable systemd-networkd
            chroot . systemctl --quiet disable prometheus
            chroot . systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer systemd-networkd-wait-online
        """)
        test.addCleanup(on_host, f"umount {self._root}; rm -r /run/m{number}")
        shutil.copy(os.environ["PACKAGE"], self._root / "root/new.deb")
        shutil.copy(os.environ["OLD_PACKAGE"], self._root / "root/old.deb")
        self.write("/root/.ssh/config", "StrictHostKeyChecking accept-new\n")
        self.write("/etc/hostname", f"m{number}\n")
        self.write("/etc/hosts", f"127.0.0.1 localhost m{number}\n")
        self.write("/etc/resolv.conf", "")
        self.write("/etc/machine-id", uuid.uuid4().hex + "\n")
        self.write(
            "/etc/systemd/network/10-lan.network",
            f"[Match]\nName=host0\n[Network]\nAddress=10.0.0.{number}/24\nAddress=10.0.0.1{number}/24\n",
        )
        test.addCleanup(self.halt, signal.SIGKILL)
        self.boot()

    def boot(self) -> None:
        self._cgroup.mkdir()
        # The link of the last boot can outlive it, so each boot has another name.
        script = f"""
            echo $$ >{self._cgroup}/cgroup.procs
            exec systemd-nspawn --quiet --boot --directory '{self._root}' --machine m$$ --register=no --keep-unit \
                --network-bridge=lan --resolv-conf=off --link-journal=no --console=read-only \
                --rlimit=RLIMIT_NOFILE=$(ulimit -Hn)
        """
        self._nspawn = subprocess.Popen(["bash", "-ec", script], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        on_host(f"until pgrep -xP {self._nspawn.pid} systemd >/dev/null; do kill -0 {self._nspawn.pid}; sleep .1; done")
        self.until("systemctl is-active multi-user.target")

    def _init(self) -> int:
        return int(subprocess.check_output(["pgrep", "-xP", str(self._nspawn.pid), "systemd"]))

    def halt(self, how: int = POWER_OFF) -> None:
        if self._nspawn.poll() is None:
            os.kill(self._init(), how)
            self._nspawn.wait(DEADLINE_SECONDS)
        for directory, _, _ in os.walk(self._cgroup, topdown=False):
            Path(directory).rmdir()

    def reboot(self) -> None:
        self.halt()
        self.boot()

    def write(self, path: str, text: str) -> None:
        file = self._root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def copy(self, source: Path, directory: str) -> None:
        target = self._root / directory.lstrip("/")
        target.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, target)

    def add_disk(self, path: str) -> None:
        """Mounts what looks like a new file system, also at every boot."""
        self.run(f"""
            disk=/disks/$(systemd-escape --path {path} | tr -cd a-z)
            mkdir -p $disk {path}; mkdir -m 700 $disk/lost+found
            echo "$disk {path} none bind" >>/etc/fstab; systemctl daemon-reload; mount {path}
        """)

    def _attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["nsenter", f"--target={self._init()}", "--all", "bash", "-ec", f"cd\n{self.profile}\n{script}"],
            env={"HOME": "/root", "PATH": "/usr/sbin:/usr/bin", "DEBIAN_FRONTEND": "noninteractive"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=DEADLINE_SECONDS,
        )

    def run(self, script: str) -> str:
        """Runs a script that must succeed, as root in root's home directory."""
        return self.until(script, seconds=0)

    def until(self, script: str, seconds: float = DEADLINE_SECONDS) -> str:
        """Repeats a script until it succeeds, and returns its output."""
        end = time.monotonic() + seconds
        while (result := self._attempt(script)).returncode:
            if time.monotonic() >= end:
                journal = self._attempt("journalctl --lines=25 --output=cat --unit='placement-*' -u 'tiny-*'").stdout
                raise AssertionError(f"on machine {self.number}: {script}\n{result.stdout}\n{journal}")
            time.sleep(RETRY_SECONDS)
        return result.stdout.strip()

    def install(self, package: str = "new") -> None:
        self.run(f"dpkg --install --force-confold {package}.deb")
