"""Real members on loopback, and the faults that the tests inject."""

import contextlib
import json
import logging
import os
import random
import signal
import socket
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, TypeVar

from placement_client import Client, Shard, Tls, Worker

T = TypeVar("T")
ROOT = Path(__file__).resolve().parents[3]
BINARIES = Path(os.environ.get("PLACEMENT_BINARIES", ROOT / "target/release"))
SERVER = Path(os.environ.get("PLACEMENT_SERVER_BIN", BINARIES / "placement-center")).resolve()
CTL = Path(os.environ.get("PLACEMENT_CTL_BIN", BINARIES / "placement-ctl")).resolve()
PROGRAMS = ROOT / "tests/clients/python/programs.py"
DEADLINE_S = 60
# Outlasts any stall of a loaded machine, for tests in which no lease may expire.
LONG_LEASE = "--placement-lease-ms=30000"
# The tests provoke its warnings.
logging.getLogger("placement_client").addHandler(logging.NullHandler())


def until(what: str, condition: Callable[[], T | None]) -> T:
    end = time.monotonic() + DEADLINE_S
    while time.monotonic() < end:
        if result := condition():
            return result
        time.sleep(0.05)
    raise AssertionError(f"timed out waiting for {what}")


def fetch(url: str, body: object = None) -> Any:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(url, None if body is None else json.dumps(body).encode(), DEADLINE_S) as response:
        return json.load(response)


def try_fetch(url: str) -> Any:
    with contextlib.suppress(OSError):
        return fetch(url)


def free_ports() -> Iterator[int]:
    """Claims blocks of ports as tests/harness/ports.rs does, so that both suites can run at once."""
    with contextlib.ExitStack() as claims:
        for first in random.sample(range(10_000, 17_680, 32), 240):
            try:
                claim = claims.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
                claim.bind(f"\0placement-center-ports-{first}")
            except OSError:
                continue
            for port in range(first, first + 32):
                with contextlib.suppress(OSError):
                    socket.create_server(("127.0.0.1", port)).close()
                    yield port


PORTS = free_ports()


def has_port(pid: int, port: int) -> bool:
    """Whether a process has a socket with this local port."""
    rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
    sockets = {f"socket:[{row[9]}]" for row in rows if row[1].endswith(f":{port:04X}")}
    return any(it.resolve().name in sockets for it in Path(f"/proc/{pid}/fd").iterdir())


class Link:
    """A TCP proxy. It can be cut, for all or for one process, hang, or lose the responses from a certain request on."""

    def __init__(self, test: unittest.TestCase, target: int) -> None:
        self.listener = test.enterContext(socket.create_server(("127.0.0.1", next(PORTS))))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.is_cut, self.is_muted, self.mute_at = False, False, b""
        self.cut_pid = 0
        # While it is clear, nothing passes, not even the end of a connection.
        self.flowing = threading.Event()
        self.flowing.set()
        test.addCleanup(self.flowing.set)
        test.addCleanup(self.listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self.accept, args=[target], daemon=True).start()

    def accept(self, target: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=[self.listener.accept()[0], target], daemon=True).start()

    def serve(self, near: socket.socket, target: int) -> None:
        with contextlib.suppress(OSError), near, socket.create_connection(("127.0.0.1", target)) as far:
            responses = threading.Thread(target=self.copy, args=[far, near, True], daemon=True)
            responses.start()
            self.copy(near, far, False)
            responses.join()

    def copy(self, source: socket.socket, sink: socket.socket, is_response: bool) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            is_allowed = is_response
            while (data := source.recv(65536)) and self.flowing.wait() and not self.is_cut:
                if self.cut_pid and not is_allowed:
                    if has_port(self.cut_pid, source.getpeername()[1]):
                        break
                    is_allowed = True
                if self.mute_at and self.mute_at in data:
                    self.is_muted = True
                if not (is_response and self.is_muted):
                    sink.sendall(data)
        self.flowing.wait()
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class Center:
    """Members are numbered from 0. Everything is stopped at the end of the test."""

    def __init__(self, test: unittest.TestCase, size: int = 1, *flags: str, tls: bool = False) -> None:
        self.test, self.directory = test, Path(test.enterContext(tempfile.TemporaryDirectory()))
        self.grpc, self.http, self.peer = ([next(PORTS) for _ in range(size)] for _ in range(3))
        self.endpoints = [f"127.0.0.1:{port}" for port in self.grpc]
        self.peer_links = [Link(test, port) for port in self.peer]
        nodes = ",".join(f"{member + 1}={link.address}" for member, link in enumerate(self.peer_links))
        self.flags = [f"--nodes={nodes}", *flags]
        self.ctl_flags = ["--endpoint", ",".join(self.endpoints), f"--timeout={DEADLINE_S}"]
        self.ctl_flags += ["--http-endpoint", ",".join(f"127.0.0.1:{port}" for port in self.http)]
        if tls:
            for command in "init", "issue member 1 --host 127.0.0.1", "issue client root", "issue client ann":
                self.ctl(f"cert {command}")
            self.flags += ["--tls-cert=certs/node-1.crt", "--tls-key=certs/node-1.key"]
            self.flags += ["--tls-client-ca=certs/client-ca.crt"]
            root = self.tls("root")
            self.ctl_flags += [f"--cacert={root.ca}", f"--cert={root.cert}", f"--key={root.key}"]
        self.members: dict[int, subprocess.Popen[bytes]] = {}
        for member in range(size):
            self.start(member)
        for endpoint in self.endpoints:
            with self.client(endpoint, tls=self.tls("root") if tls else None) as client:
                client.get("ready")

    def spawn(self, command: Sequence[str | Path], output: str) -> subprocess.Popen[bytes]:
        with (self.directory / output).open("ab") as out, (self.directory / f"{output}.err").open("ab") as errors:
            process = subprocess.Popen(command, cwd=self.directory, stdout=out, stderr=errors)
        self.test.addCleanup(process.wait)
        self.test.addCleanup(process.kill)
        return process

    def start(self, member: int) -> None:
        flags = [f"--node-id={member + 1}", f"--data-path=data{member}", f"--log-path=logs{member}"]
        flags += [f"--{kind}-port={getattr(self, kind)[member]}" for kind in ("grpc", "http", "peer")]
        self.members[member] = self.spawn([SERVER, *flags, *self.flags], f"member{member}")

    def kill(self, member: int) -> None:
        self.members[member].kill()
        self.members[member].wait()

    def pause(self, member: int) -> None:
        self.members[member].send_signal(signal.SIGSTOP)
        os.waitpid(self.members[member].pid, os.WUNTRACED)

    def resume(self, member: int) -> None:
        self.members[member].send_signal(signal.SIGCONT)

    def partition(self, member: int) -> None:
        """Cuts a member off from its peers. Clients still reach it."""
        self.peer_links[member].is_cut = True
        for link in self.peer_links:
            link.cut_pid = self.members[member].pid

    def rest(self, member: int, path: str, body: object = None) -> Any:
        port = (self.grpc if path.startswith("/v3") else self.http)[member]
        return fetch(f"http://127.0.0.1:{port}{path}", body)

    def leader(self) -> int:
        def leads(member: int) -> bool:
            with contextlib.suppress(OSError):
                return bool(self.rest(member, "/v1/status")["role"] == "leader")
            return False

        return until("a leader", lambda: list(filter(leads, self.members)))[0]

    def starting_with(self, member: int) -> list[str]:
        return self.endpoints[member:] + self.endpoints[:member]

    def run_ctl(self, command: str, stdin: str = "") -> "subprocess.CompletedProcess[str]":
        arguments = [str(CTL), *self.ctl_flags, *command.split()]
        return subprocess.run(arguments, cwd=self.directory, input=stdin, text=True, capture_output=True, timeout=120)

    def ctl(self, command: str, stdin: str = "") -> str:
        done = self.run_ctl(command, stdin)
        assert done.returncode == 0, f"{command}: {done.stderr}"
        return done.stdout

    def show(self, command: str) -> Any:
        return json.loads(self.ctl(f"{command} -o json"))

    def create_jobs(self, shards: int, workers: int) -> None:
        self.wait_serving(workers)
        self.ctl("cluster balance manual")
        self.ctl(f"group create jobs --mode assignment --shards {shards}")

    def wait_serving(self, workers: int) -> None:
        until("the cluster", lambda: "main" in self.ctl("cluster list"))
        until(f"{workers} workers", lambda: self.ctl("node list -o json").count('"state": "serving"') == workers)

    def tls(self, user: str) -> Tls:
        return Tls(*(self.directory / f"certs/client-{it}" for it in ("ca.crt", f"{user}.crt", f"{user}.key")))

    def client(self, endpoints: str | list[str] = "", timeout: float = DEADLINE_S, **options: Any) -> Client:
        return self.test.enterContext(
            Client(endpoints or self.endpoints, cluster="worker:main", timeout=timeout, **options)
        )


class Running:
    """A worker in a thread. `shards` has those between the end of `start` and the end of `stop`."""

    def __init__(
        self,
        center: Center,
        node: int | None,
        start: Callable[[Shard], object] = id,
        stop: Callable[[Shard], object] = id,
        client: Client | None = None,
        **options: Any,
    ) -> None:
        self.shards: dict[int, Shard] = {}
        self.error: Exception | None = None

        def on_start(shard: Shard) -> None:
            start(shard)
            self.shards[shard.number] = shard

        def on_stop(shard: Shard) -> None:
            stop(shard)
            del self.shards[shard.number]

        self.worker = Worker(client or center.client(), node, on_start, on_stop, **options)
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self) -> None:
        try:
            self.worker.run()
        except Exception as error:
            self.error = error

    def stop(self) -> None:
        self.worker.shutdown()
        until("the end of the worker", lambda: not self.thread.is_alive())
