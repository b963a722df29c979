"""Stands in for a container engine: runs the Dockerfile's last stage in namespaces, on this machine's /usr."""

import itertools
import json
import os
import shutil
import signal
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from subprocess import PIPE

from support import PROGRAMS, ROOT, run, until

BRIDGE = "pods"
# Where a container finds the directory of the hosts file, which can then be replaced atomically.
NAMES = "/run/names"
INIT = ["timeout", "--foreground", "0"]
_numbers = itertools.count(2)


class Image:
    """The files, environment, user and command that the Dockerfile's last stage declares."""

    def __init__(self, root: Path, checkout: Path = ROOT, programs: Path = PROGRAMS) -> None:
        self.root = root
        self.env = {"PATH": "/usr/local/bin:/usr/bin:/bin"}
        self.entrypoint: list[str] = []
        (root / "etc").mkdir(parents=True)
        (root / "etc/nsswitch.conf").write_text("hosts: files\n")
        stage = (checkout / "packaging/Dockerfile").read_text().replace("\\\n", "").split("\nFROM ")[-1]
        for line in stage.splitlines():
            match line.split():
                case ["COPY", "--from=build", _, target]:
                    for program in ["placement-center", "placement-ctl", "placement-agent"]:
                        self._copy(programs / program, target + program)
                case ["COPY", source, target]:
                    self._copy(checkout / source, target)
                case ["ENV", assignment]:
                    name, value = assignment.split("=", 1)
                    self.env[name] = value
                case ["USER", ids]:
                    self.user, self.group = map(int, ids.split(":"))
                case ["HEALTHCHECK", *_]:
                    self.health_check: list[str] = json.loads(line.partition(" CMD ")[2])
                case ["ENTRYPOINT", *_]:
                    self.entrypoint = json.loads(line.removeprefix("ENTRYPOINT"))
                case ["CMD", *_]:
                    self.command: list[str] = json.loads(line.removeprefix("CMD"))

    def _copy(self, source: Path, target: str) -> None:
        path = self.root / target.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, path)


class Network:
    """A bridge in this process's network namespace, and the names that containers can resolve."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        directory.mkdir()
        self.publish({})
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "name", BRIDGE, "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "address", "add", "10.244.0.1/16", "dev", BRIDGE)

    def publish(self, names: dict[str, str]) -> None:
        """Replaces all records. Each holds an address, or another name as a CNAME record does."""
        records = {"localhost": "127.0.0.1", **names}
        # The first name on a line is the canonical one. The resolver skips a line without an address.
        lines = [f"{records.get(target, '')} {target} {name}\n" for name, target in records.items()]
        (self.directory / "next").write_text("".join(lines))
        (self.directory / "next").replace(self.directory / "hosts")

    def close(self) -> None:
        run("ip", "link", "delete", BRIDGE)


class Interface:
    """A network namespace on the bridge, with an address that was never used before."""

    def __init__(self) -> None:
        number = next(_numbers)
        self.address = f"10.244.{number // 250}.{number % 250 + 2}"
        self._link = f"pod{number}"
        self._holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"], stdin=PIPE, stdout=PIPE)
        assert self._holder.stdout and self._holder.stdout.readline()
        pid = str(self._holder.pid)
        self.enter = ["nsenter", "--target", pid, "--net"]
        run("ip", "link", "add", "name", self._link, "type", "veth", "peer", "name", "eth0", "netns", pid)
        run("ip", "link", "set", self._link, "master", BRIDGE, "up")
        setup = f"link set lo up\naddress add {self.address}/16 dev eth0\nlink set eth0 up\n"
        run(*self.enter, "ip", "-batch", "-", stdin=setup.encode())

    def set_connected(self, is_connected: bool) -> None:
        run("ip", "link", "set", self._link, "up" if is_connected else "down")

    def close(self) -> None:
        self._holder.communicate()


@dataclass
class Mount:
    source: Path
    target: str
    is_read_only: bool = False


@dataclass
class Spec:
    """What to run. `env` is added to the image's."""

    hostname: str
    command: list[str]
    user: int
    groups: list[int]
    env: dict[str, str] = field(default_factory=dict)
    mounts: list[Mount] = field(default_factory=list)
    # Whether another process is process 1, and passes signals on.
    has_init: bool = False


class Container:
    """A command that is process 1, has no capabilities, and can write only to its mounts."""

    def __init__(self, image: Image, network: Network, interface: Interface, spec: Spec, log: Path) -> None:
        self._log = log
        env = {**image.env, "HOSTNAME": spec.hostname, **spec.env}
        self._as_user = [
            *["setpriv", f"--reuid={spec.user}", f"--regid={spec.groups[0]}", "--no-new-privs", "--bounding-set=-all"],
            *["--inh-caps=-all", "--groups=" + ",".join(map(str, spec.groups))],
            *["env", "--ignore-environment", *(f"{name}={value}" for name, value in env.items())],
            # Keeps env from taking a command with "=" for a variable.
            *["nice", "--adjustment=0", "--"],
        ]
        mounts = [
            Mount(Path(os.environ.get("IMAGE_USR", "/usr")), "/usr", True),
            Mount(image.root / "usr/local", "/usr/local", True),
            Mount(network.directory, NAMES, True),
            *(Mount(path, f"/etc/{path.name}", True) for path in (image.root / "etc").iterdir()),
            *spec.mounts,
        ]
        sandbox = ["bwrap", "--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", spec.hostname]
        for directory in ["bin", "lib", "lib64"]:
            sandbox += ["--symlink", f"usr/{directory}", f"/{directory}"]
        for mount in mounts:
            sandbox += ["--dir", str(Path(mount.target).parent)]
            sandbox += ["--ro-bind" if mount.is_read_only else "--bind", str(mount.source), mount.target]
        sandbox += ["--symlink", f"{NAMES}/hosts", "/etc/hosts", "--proc", "/proc", "--dev", "/dev"]
        sandbox += ["--remount-ro", "/", "--chdir", "/"]
        with log.open("ab") as output:
            command = [*interface.enter, *sandbox, *self._as_user, *(INIT if spec.has_init else []), *spec.command]
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def exit_code(self) -> int | None:
        return self._process.poll()

    def log(self) -> str:
        return self._log.read_text()

    def _init(self) -> str:
        """The id of process 1 as seen from outside; empty if there is none."""
        pid = self._process.pid
        return Path(f"/proc/{pid}/task/{pid}/children").read_text().strip()

    def execute(self, *command: str, stdin: bytes = b"") -> str:
        """Like `kubectl exec`."""
        enter = ["nsenter", "--target", self._init(), "--mount", "--net", "--pid", "--uts", "--root", "--wd"]
        return run(*enter, *self._as_user, *command, stdin=stdin)

    def stop(self, grace_seconds: float) -> int:
        """Sends SIGTERM, and SIGKILL after the grace period. Returns the exit code."""
        self._signal(signal.SIGTERM if grace_seconds else signal.SIGKILL)
        try:
            return self._process.wait(grace_seconds)
        except subprocess.TimeoutExpired:
            self._signal(signal.SIGKILL)
            return self._process.wait()

    def _signal(self, number: int) -> None:
        until("process 1", lambda: self.exit_code() is not None or self._init())
        try:
            if self.exit_code() is None and (pid := self._init()):
                os.kill(int(pid), number)
        except (FileNotFoundError, ProcessLookupError):
            pass  # It has just exited.
