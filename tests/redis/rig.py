"""Redis instances on hosts of their own, under the agent or under Sentinel.

A rig needs fresh network, mount and PID namespaces: `isolated` runs a command in them. Each host is a further network
namespace on a bridge. The center or the sentinels, and the clients, are on the bridge itself.
"""

import contextlib
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, TypeVar

from redis import Redis, RedisError

import client

ROOT = Path(__file__).resolve().parents[2]
BINARIES = ROOT / os.environ.get("BINARIES", "target/debug")
BRIDGE = "10.77.0.254"
PORT = 6379
NODES = (1, 2, 3)
DEADLINE_S = 60
# A longer time between two successes is downtime.
GAP_S = 0.3
# As in unittest and pytest.
EXIT_NO_TESTS = 5
FAILURES = (OSError, RedisError, client.UnconfirmedError)

T = TypeVar("T")


def isolated(command: list[str]) -> list[str]:
    """Returns a command that runs `command` in new namespaces. Everything that it starts ends with it."""
    as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
    # The shell is process 1, and reaps orphans.
    init = ["bash", "-c", '"$@"; exit $?', "init"]
    return ["unshare", *as_root, "--net", "--pid", "--fork", "--kill-child", "--mount-proc", *init, *command]


def run_tests(names: list[str], run_inside: Callable[[str, Path], None]) -> int:
    """Runs this script again for each test whose name contains its argument, and returns the exit code."""
    script, *arguments = sys.argv
    if arguments[:1] == ["--inside"]:
        run_inside(arguments[1], Path(arguments[2]))
        return 0

    def passes(name: str) -> bool:
        directory = tempfile.mkdtemp(prefix="redis-")
        if subprocess.run(isolated([sys.executable, script, "--inside", name, directory]), check=False).returncode != 0:
            print(f"FAILED: {name}; see {directory}", flush=True)
            return False
        print(f"ok: {name}", flush=True)
        shutil.rmtree(directory)
        return True

    selected = [name for name in names if "".join(arguments) in name]
    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(passes, selected))
    print(f"{script}: {sum(results)} passed, {results.count(False)} failed, {len(names) - len(selected)} not selected")
    return int(not all(results)) if results else EXIT_NO_TESTS


def run(*command: str) -> str:
    result = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    if result.returncode != 0:
        raise ChildProcessError(f"{' '.join(command)}: {result.stderr}")
    return result.stdout


def until(what: str, check: Callable[[], T | None]) -> T:
    """Polls until `check` returns something true."""
    deadline, problem = time.monotonic() + DEADLINE_S, None
    while time.monotonic() < deadline:
        try:
            if found := check():
                return found
        except FAILURES as error:
            problem = error
        time.sleep(0.1)
    raise TimeoutError(f"{what}: not within {DEADLINE_S} s; last error: {problem}")


def address(node: int) -> str:
    return f"10.77.0.{node}:{PORT}"


def send_signal(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def set_and_wait(primary: Redis, key: str) -> int:
    """Writes a key and waits for any one replica. Returns how many have it."""
    pipeline = primary.pipeline(transaction=False)
    pipeline.set(key, "x")
    pipeline.wait(1, 400)
    return int(pipeline.execute()[1])


def write_snapshot(directory: Path, keys: list[str], server: str = "redis-server") -> None:
    """Leaves the dump.rdb of a Redis that has never replicated."""
    with subprocess.Popen(
        [server, "--port", "0", "--unixsocket", "own.sock"], cwd=directory, stdout=subprocess.DEVNULL
    ) as process:
        connection = Redis(unix_socket_path=str(directory / "own.sock"), retry=client.NO_RETRY, protocol=2)
        try:
            until("the snapshot's keys", lambda: connection.mset(dict.fromkeys(keys, "x")))
        finally:
            process.terminate()


class Hosts:
    """Hosts on a bridge. Files go into `directory`."""

    def __init__(self, directory: Path) -> None:
        if run("ip", "link", "show", "up"):
            raise RuntimeError("a rig needs a new network namespace")
        self.directory = directory
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "switch", "up", "type", "bridge")
        run("ip", "address", "add", f"{BRIDGE}/24", "dev", "switch")

    def host(self, node: int) -> str:
        return f"10.77.0.{node}"

    def add_host(self, node: int) -> None:
        host, link = f"host{node}", f"link{node}"
        run("ip", "netns", "add", host)
        run("ip", "link", "add", link, "up", "master", "switch", "type", "veth", "peer", "eth0", "netns", host)
        run("ip", "-n", host, "address", "add", f"10.77.0.{node}/24", "dev", "eth0")
        run("ip", "-n", host, "link", "set", "eth0", "up")
        run("ip", "-n", host, "link", "set", "lo", "up")
        (self.directory / host).mkdir()

    def spawn(self, name: str, command: list[str]) -> subprocess.Popen[bytes]:
        with (self.directory / f"{name}.out").open("ab") as output:
            return subprocess.Popen(command, stdout=output, stderr=output, cwd=self.directory)

    def spawn_on(self, node: int, command: list[str]) -> None:
        self.processes[node] = self.spawn(f"host{node}", ["ip", "netns", "exec", f"host{node}", *command])

    def pids(self, node: int, name: str = "") -> list[int]:
        """The processes on a host; with `name`, only those of that name."""
        found = []
        for pid in run("ip", "netns", "pids", f"host{node}").split():
            with contextlib.suppress(OSError):
                if name in ("", Path(f"/proc/{pid}/comm").read_text().strip()):
                    found.append(int(pid))
        return found

    def set_connected(self, node: int, is_connected: bool) -> None:
        """A host that is cut off loses its packets silently."""
        run("ip", "link", "set", f"link{node}", *(["master", "switch"] if is_connected else ["nomaster"]))

    def set_blocked(self, node: int, port_kind: str, is_blocked: bool) -> None:
        """Drops a host's packets from its own Redis (`sport`), or those to any other (`dport`)."""
        run("ip", "-n", f"host{node}", "rule", "add" if is_blocked else "del", port_kind, str(PORT), "blackhole")


class Agents(Hosts):
    """The files of an example, and a center of one member with its default timeouts."""

    EXAMPLE, GROUP = "redis", "cache"
    PORT: int | str = PORT

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.example = Path(shutil.copytree(ROOT / "example" / self.EXAMPLE, directory / "example"))
        self.start_center()
        self.create("cluster", f"{self.EXAMPLE}:demo")

    def start_center(self) -> None:
        center = [str(BINARIES / "placement-center"), "--addr", BRIDGE, "--data-path", "center", "--log-path", "logs"]
        center += ["--dns-port=53", f"--dns-clusters={self.EXAMPLE}:demo"]
        # Only this rig's hosts reach the bridge.
        self.center = self.spawn("center", [*center, "--insecure-listen"])

    def add(self, node: int, rack: str) -> None:
        self.add_host(node)
        self.start(node, rack)

    def start(self, node: int, rack: str) -> None:
        flags = {"conf": "example/agent.toml", "center": f"{BRIDGE}:8871", "node": node, "rack": rack}
        flags |= {"address": f"{self.host(node)}:{self.PORT}", "data": f"host{node}", "health-listen": "0.0.0.0:9401"}
        self.spawn_on(node, [str(BINARIES / "placement-agent"), *(f"--{key}={it}" for key, it in flags.items())])

    def ctl(self, *arguments: str) -> str:
        return run(str(BINARIES / "placement-ctl"), "--endpoint", f"{BRIDGE}:8871", *arguments)

    def create(self, kind: str, *arguments: str) -> None:
        """Retries until the object exists. An attempt that timed out may have created it."""

        def exists() -> bool:
            try:
                self.ctl(kind, "create", *arguments)
            except ChildProcessError as error:
                if "(already_exists)" not in str(error):
                    raise
            return True

        until(f"the {kind}", exists)

    def request(self, path: str, put: object = None) -> Any:
        request = urllib.request.Request(f"http://{BRIDGE}:8971/v1/clusters/{self.EXAMPLE}:demo/{path}".rstrip("/"))
        if put is not None:
            request.method, request.data = "PUT", json.dumps(put).encode()
            request.add_header("content-type", "application/json")
        with urllib.request.urlopen(request, timeout=10) as response:
            return json.load(response)

    def shard(self) -> Any:
        return self.request(f"shards/{self.GROUP}/0")


class AgentRig(Agents):
    """Three instances of example/redis. `settings` are further keys of their agents."""

    def __init__(self, directory: Path, settings: str = "") -> None:
        super().__init__(directory)
        with (self.example / "redis.conf").open("a") as conf:
            conf.write("protected-mode no\nenable-debug-command local\n")
        (self.example / "agent.toml").write_text(settings + (self.example / "agent.toml").read_text())
        for node in NODES:
            self.add(node, f"rack{node}")
        self.create_group()
        self.wait_in_sync(NODES)

    def primary(self) -> int:
        return int(until("a primary", self.find_primary).split(":")[0].rpartition(".")[2])

    def local(self, node: int) -> Redis:
        """A client on the host itself, which no partition separates from its Redis. It waits out a pause."""
        path = str(self.directory / f"host{node}/redis.sock")
        return Redis(
            unix_socket_path=path,
            password=os.environ.get("REDISCLI_AUTH"),
            socket_timeout=DEADLINE_S,
            retry=client.NO_RETRY,
            protocol=2,
            decode_responses=True,
        )

    def create_group(self, *flags: str) -> None:
        self.create("group", "cache", "--shards=1", "--strictness=strict", *flags)

    def wait_in_sync(self, nodes: Iterable[int]) -> None:
        """Waits until exactly these nodes are in sync, and a write is confirmed."""

        def is_ready() -> bool:
            shard = self.shard()
            if sorted(shard["isr"]) != sorted(nodes):
                return False
            self.set_confirmed(client.connect(self.find_primary()), "ready")
            return True

        until(f"the ISR {nodes}", is_ready)

    def find_primary(self) -> str:
        return client.find_primary([f"{BRIDGE}:8971"])

    def set_confirmed(self, primary: Redis, key: str) -> None:
        client.set_confirmed(primary, key, "x")


class Writer(threading.Thread):
    """Calls `write` with a new key every `pause_s`, and records when it succeeded."""

    def __init__(self, name: str, write: Callable[[str], object], pause_s: float = 0.02) -> None:
        super().__init__(name=name, daemon=True)
        self.write = write
        self.pause_s = pause_s
        self.written: dict[str, float] = {}
        self.stopping = threading.Event()
        self.start()

    def run(self) -> None:
        number = 0
        while not self.stopping.wait(self.pause_s):
            number += 1
            with contextlib.suppress(*FAILURES):
                self.write(f"{self.name}:{number}")
                self.written[f"{self.name}:{number}"] = time.monotonic()

    def times_after(self, start: float) -> list[float]:
        return [at for at in list(self.written.values()) if at > start]

    def downtime(self, start: float, end: float) -> float:
        gaps = (later - earlier for earlier, later in itertools.pairwise([start, *self.times_after(start), end]))
        return round(sum(gap for gap in gaps if gap > GAP_S), 1)

    def stop(self) -> None:
        if not self.is_alive():
            raise RuntimeError(f"the writer {self.name} has crashed")
        self.stopping.set()
        self.join()


def confirming_writer(rig: AgentRig) -> Writer:
    """A client that looks the primary up again after every failure."""
    connections: list[Redis] = []

    def write(key: str) -> None:
        primary = connections.pop() if connections else client.connect(rig.find_primary(), 0.5)
        rig.set_confirmed(primary, key)
        connections.append(primary)

    return Writer("confirmed", write)


def lost_writes(rig: AgentRig, *writers: Writer) -> list[str]:
    keys = [key for writer in writers for key in list(writer.written)]
    return client.missing_keys(client.connect(until("a primary", rig.find_primary), 10), keys)
