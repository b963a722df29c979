"""A server with an input of one size, and the interfaces through which lines call it."""

import base64
import collections
import contextlib
import functools
import itertools
import json
import os
import random
import re
import select
import shutil
import socket
import struct
import subprocess
import tempfile
import threading
import time
import unittest
from collections.abc import Iterable, Iterator, Sequence
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
from google.protobuf import json_format, message_factory

from center import CTL, DEADLINE_S, PORTS, Center, try_fetch, until
from placement_client import Client
from placement_client._pb.etcd import rpc_pb2

CLUSTER = {"kind": "worker", "name": "main"}
CLUSTER_PATH = "/v1/clusters/worker:main"
# The most items that one request carries, and that one page asks for.
BATCH = 1_000
IN_FLIGHT = 64
VALUE_BYTES = 100
# Outlasts a run, so that nothing has to be renewed beside the timed calls.
LEASE_S = 3_600
# The Python client retries some refusals for this long.
PYTHON_TIMEOUT_S = 10
# A member closes an HTTP connection that is idle for 30 s.
HTTP_IDLE_S = 10
GATEWAY_PATHS = {
    "KV/Range": "kv/range",
    "KV/Put": "kv/put",
    "KV/DeleteRange": "kv/deleterange",
    "KV/Txn": "kv/txn",
    "KV/Compact": "kv/compaction",
    "Lease/LeaseGrant": "lease/grant",
    "Lease/LeaseRevoke": "lease/revoke",
    "Lease/LeaseTimeToLive": "lease/timetolive",
    "Lease/LeaseLeases": "lease/leases",
    "Lock/Lock": "lock/lock",
    "Lock/Unlock": "lock/unlock",
    "Auth/Authenticate": "auth/authenticate",
    "Auth/UserAdd": "auth/user/add",
    "Auth/UserDelete": "auth/user/delete",
    "Auth/UserList": "auth/user/list",
    "Auth/RoleGet": "auth/role/get",
    "Auth/RoleGrantPermission": "auth/role/grant",
    "Auth/RoleRevokePermission": "auth/role/revoke",
    "Cluster/MemberList": "cluster/member/list",
    "Maintenance/Status": "maintenance/status",
}


def expect(found: object, wanted: object = True) -> None:
    if found != wanted:
        raise AssertionError(f"expected {wanted!r:.100}, got {found!r:.100}")


def batches(items: Sequence[Any], size: int = BATCH) -> Iterator[Sequence[Any]]:
    return (items[first : first + size] for first in range(0, len(items), size))


def prefix_range(prefix: bytes) -> dict[str, bytes]:
    return {"key": prefix, "range_end": prefix[:-1] + bytes([prefix[-1] + 1])}


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def status_bytes(pid: int, name: str) -> int:
    """A size in /proc/PID/status, or 0 once the process has ended."""
    found = re.search(rf"{name}:\s*(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    return 1_024 * int(found[1]) if found else 0


@functools.cache
def describe(method: str) -> tuple[str, Any, Any]:
    """The path, the request class and the response class of `Service/Method`."""
    service, name = method.split("/")
    package = "placement.v1" if service.endswith("Service") else "v3lockpb" if service == "Lock" else "etcdserverpb"
    pool: Any = rpc_pb2.PutRequest.DESCRIPTOR.file.pool
    found = pool.FindServiceByName(f"{package}.{service}").methods_by_name[name]
    request, response = map(message_factory.GetMessageClass, (found.input_type, found.output_type))
    return f"/{package}.{method}", request, response


class Site:
    """One member, or etcd if `variant` says so. A scene's subclass stores its input of `size` items in `fill`."""

    lease_ms = 1_000 * LEASE_S

    def __init__(self, cleanups: unittest.TestCase, size: int, seed: str, variant: str) -> None:
        self.cleanups, self.size, self.variant = cleanups, size, variant
        self.random, self.serial = random.Random(seed), itertools.count(1)
        # The most resident memory of the commands since this was reset.
        self.command_bytes = 0
        self.headers: dict[str, str] = {}
        self.connections: dict[int, tuple[HTTPConnection, float]] = {}
        if variant == "etcd":
            self.start_etcd()
        else:
            self.start_center()
        self.endpoint = f"127.0.0.1:{self.port}"
        options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
        self.channel = cleanups.enterContext(grpc.insecure_channel(self.endpoint, options))
        self.fill()

    def fill(self) -> None:
        """Stores the scene's input."""

    def start_center(self) -> None:
        self.dns_port = next(PORTS)
        flags = [f"--placement-lease-ms={self.lease_ms}", f"--limits-txn-ops-max={BATCH}"]
        self.center = Center(self.cleanups, 1, *flags, f"--dns-port={self.dns_port}", "--dns-clusters=worker:main")
        self.port, self.timed = self.center.grpc[0], self.center.members[0]

    def start_etcd(self) -> None:
        if not shutil.which("etcd"):
            raise FileNotFoundError("etcd is not on the PATH")
        # A center without members has a directory, and stops what it spawns.
        self.center, self.port = Center(self.cleanups, 0), next(PORTS)
        client, peer = f"http://127.0.0.1:{self.port}", f"http://127.0.0.1:{next(PORTS)}"
        flags = f"--listen-client-urls={client} --advertise-client-urls={client} --listen-peer-urls={peer}"
        flags += f" --initial-advertise-peer-urls={peer} --initial-cluster=default={peer} --logger=zap"
        flags += f" --data-dir=data --quota-backend-bytes={8 << 30} --max-txn-ops={BATCH}"
        self.timed = self.center.spawn(["etcd", *flags.split()], "etcd")
        until("etcd", lambda: try_fetch(f"{client}/health"))

    def cpu_seconds(self) -> float:
        # The clock of clock_getcpuclockid(3). Unlike the threads' files in /proc, it includes threads that have ended.
        return time.clock_gettime(~self.timed.pid << 3 | 2)

    def resident_bytes(self) -> int:
        return status_bytes(self.timed.pid, "VmRSS")

    def text(self, length: int = VALUE_BYTES) -> str:
        return self.random.randbytes(length // 2).hex()

    def name(self, prefix: str = "n") -> str:
        """A name that this site has not had before."""
        return f"{prefix}{self.text(8)}-{next(self.serial)}"

    def names(self, prefix: str, count: int) -> list[str]:
        return [self.name(prefix) for _ in range(count)]

    @functools.cached_property
    def client(self) -> Client:
        return self.center.client(timeout=PYTHON_TIMEOUT_S)

    def begin(self, method: str, /, **fields: Any) -> Any:
        """Starts a gRPC call, and returns its future."""
        path, request, response = describe(method)
        stub = self.channel.unary_unary(path, request.SerializeToString, response.FromString)
        return stub.future(request(**fields), LEASE_S, tuple(self.headers.items()))

    def call(self, method: str, /, **fields: Any) -> Any:
        path, request, response = describe(method)
        stub = self.channel.unary_unary(path, request.SerializeToString, response.FromString)
        return stub(request(**fields), DEADLINE_S, tuple(self.headers.items()))

    def call_each(self, method: str, requests: Iterable[dict[str, Any]], in_flight: int = IN_FLIGHT) -> list[Any]:
        pending: collections.deque[Any] = collections.deque()
        responses = []
        for fields in requests:
            pending.append(self.begin(method, **fields))
            if len(pending) == in_flight:
                responses.append(pending.popleft().result(DEADLINE_S))
        return responses + [future.result(DEADLINE_S) for future in pending]

    @contextlib.contextmanager
    def stream(self, method: str, *requests: dict[str, Any], timeout: float = DEADLINE_S) -> Iterator[Any]:
        """Yields the responses. A stream of requests stays open until the end of the block."""

        def send() -> Iterator[Any]:
            yield from (request(**fields) for fields in requests)
            if is_two_way:
                ended.wait(timeout)

        path, request, response = describe(method)
        is_two_way = method.split("/")[1] in ("Pipeline", "Heartbeat", "LeaseKeepAlive") or method == "Watch/Watch"
        ended = threading.Event()
        responses = self.channel.stream_stream(path, request.SerializeToString, response.FromString)(send(), timeout)
        try:
            yield responses
        finally:
            responses.cancel()
            ended.set()

    def open(self, connection: HTTPConnection, verb: str, path: str, body: object) -> Any:
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        headers = {"content-type": "application/json"} if isinstance(body, dict) else {}
        if token := self.headers.get("token"):
            headers["authorization"] = token if path.startswith("/v3") else f"Bearer {token}"
        connection.request(verb, path, data, headers)
        response = connection.getresponse()
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise AssertionError(f"{verb} {path}: {response.status} {response.read().decode()}")
        return response

    def port_of(self, path: str) -> int:
        return self.port if path.startswith("/v3") else self.center.http[0]

    def http(self, verb: str, path: str, body: object = None) -> bytes:
        """Sends a request on a connection that is kept alive."""
        port = self.port_of(path)
        connection, used = self.connections.pop(port, (HTTPConnection("127.0.0.1", port, DEADLINE_S), 0))
        if time.monotonic() - used > HTTP_IDLE_S:
            connection.close()
        data: bytes = self.open(connection, verb, path, body).read()
        self.connections[port] = connection, time.monotonic()
        return data

    @contextlib.contextmanager
    def http_lines(self, verb: str, path: str, body: object = None) -> Iterator[Iterator[bytes]]:
        """Yields the lines of a streamed response, until the deadline."""
        end = time.monotonic() + DEADLINE_S
        with contextlib.closing(HTTPConnection("127.0.0.1", self.port_of(path), DEADLINE_S)) as connection:
            yield itertools.takewhile(lambda _: time.monotonic() < end, self.open(connection, verb, path, body))

    def rest(self, verb: str, path: str, body: object = None) -> Any:
        """A path without a leading slash is below the cluster."""
        return json.loads(self.http(verb, path if path.startswith("/") else f"{CLUSTER_PATH}/{path}", body))

    def rest_list(self, path: str, field: str, count: int) -> None:
        found, following = 0, path
        for _ in range(count // BATCH + 2):
            page = self.rest("GET", following)
            found += len(page[field])
            if not (following := page.get("next")):
                break
        expect(found, count)

    def gateway(self, method: str, /, **fields: Any) -> Any:
        """Like `call`. Keys and values are decoded, and numbers of 64 bits stay text."""

        def message(found: dict[str, Any]) -> SimpleNamespace:
            decoded = {name: base64.b64decode(found[name]) for name in ("key", "value") if name in found}
            return SimpleNamespace(**found | decoded)

        body = json_format.MessageToDict(describe(method)[1](**fields), preserving_proto_field_name=True)
        return json.loads(self.http("POST", f"/v3/{GATEWAY_PATHS[method]}", body), object_hook=message)

    def resolve(self, name: str, records: int) -> None:
        """Asks for the SRV records of a name in the cluster over TCP, which has room for all of them."""
        labels = f"{name}.main.worker.placement.internal.".encode().split(b".")
        query = struct.pack(">6H", 1, 0, 1, 0, 0, 0) + b"".join(bytes([len(label)]) + label for label in labels)
        query += struct.pack(">2H", 33, 1)
        with socket.create_connection(("127.0.0.1", self.dns_port), DEADLINE_S) as connection:
            connection.sendall(struct.pack(">H", len(query)) + query)
            with connection.makefile("rb") as answer:
                _id, flags, _questions, answers = struct.unpack_from(">4H", answer.read(int.from_bytes(answer.read(2))))
        expect((flags & 0xF, answers), (0, records))

    def run(self, command: Sequence[str | Path], lines: int | None) -> bytes:
        """Reads a command's output from a pipe, to its end or until it has `lines` lines."""
        chunks, seen, end = [], 0, time.monotonic() + DEADLINE_S
        with (
            tempfile.TemporaryFile() as errors,
            subprocess.Popen(
                command, cwd=self.center.directory, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors
            ) as process,
        ):
            assert process.stdout
            try:
                while lines is None or seen < lines:
                    if time.monotonic() > end:
                        raise TimeoutError(f"the command has not ended within {DEADLINE_S} s")
                    is_readable = select.select([process.stdout], [], [], 0.02)[0]
                    # The peak in a child's resource usage would include this process's memory at the fork.
                    self.command_bytes = max(self.command_bytes, status_bytes(process.pid, "VmHWM"))
                    if is_readable:
                        if not (chunk := os.read(process.stdout.fileno(), 1 << 16)):
                            if process.wait(DEADLINE_S) != 0 or lines is not None:
                                errors.seek(0)
                                raise ChildProcessError(f"exit code {process.returncode}: {errors.read().decode()}")
                            break
                        chunks.append(chunk)
                        seen += chunk.count(b"\n")
            finally:
                process.kill()
        return b"".join(chunks)

    def ctl(self, arguments: str, marker: str = "", count: int | None = None, lines: int | None = None) -> bytes:
        """Runs placement-ctl, whose output must have `marker`, and `count` times if that is given."""
        return checked(self.run([CTL, *self.center.ctl_flags, *arguments.split()], lines), marker, count)

    def etcdctl(self, arguments: str, marker: str = "", count: int | None = None, lines: int | None = None) -> bytes:
        flags = [f"--endpoints={self.endpoint}", f"--command-timeout={DEADLINE_S}s"]
        return checked(self.run(["etcdctl", *flags, *arguments.split()], lines), marker, count)

    def store(self, keys: Sequence[str], together: int = BATCH, lease: int = 0) -> None:
        """Puts random values through etcd's API, `together` in each revision."""

        def put(key: str) -> dict[str, Any]:
            return {"request_put": {"key": key.encode(), "value": self.text().encode(), "lease": lease}}

        requests = ({"success": list(map(put, batch))} for batch in batches(keys, together))
        self.call_each("KV/Txn", requests, IN_FLIGHT if together == 1 else 2)

    def grant(self) -> int:
        return int(self.call("Lease/LeaseGrant", TTL=LEASE_S).ID)


def checked(output: bytes, marker: str, count: int | None) -> bytes:
    found = output.count(marker.encode())
    if found == 0 if count is None else found != count:
        raise AssertionError(f"the output has {marker!r} {found} times, not {count or 'once'}: {output[:200]!r}")
    return output
