"""Three Redis servers with one redis.conf, under the agent's driver or under Sentinel, for an unmodified client."""

import os
import signal
import subprocess
from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from redis import Redis
from redis.sentinel import Sentinel

import client
from rig import BRIDGE, NODES, PORT, Agents, Hosts, run, send_signal, until

# As in the Makefile.
TOOLS = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "placement-center/tools"
SERVERS = {
    "redis7": "redis-server",
    "redis8": str(TOOLS / "redis8/bin/redis-server"),
    "valkey": str(TOOLS / "valkey/bin/valkey-server"),
}
SENTINEL_PORT = 26379
# The center's default lease.
DOWN_AFTER_MS = 4000
PASSWORD = "s3cret#\\x"
DISK_BYTES = 64 << 20
# The key by which an agent leaves persistence to redis.conf.
OPT_OUT = "redis.append_only = false"


@dataclass
class Setup:
    lines: list[str] = field(default_factory=list)
    """Of redis.conf."""
    security: str = "open"
    """Or "password", "acl" or "tls"."""
    uses_names: bool = False
    settings: str = ""
    """Further keys of the agents."""
    server: str = os.environ.get("REDIS_SERVER", "redis7")
    """A key of `SERVERS`, or an executable."""

    @property
    def executable(self) -> str:
        return SERVERS.get(self.server, self.server)

    def login(self) -> dict[str, Any]:
        logins = {"password": {"password": PASSWORD}, "acl": {"username": "app", "password": PASSWORD}}
        return logins.get(self.security, {})


class Managed(Hosts, ABC):
    """Each host has a small disk of its own."""

    setup: Setup
    sentinels: list[tuple[str, int]]

    def prepare(self, setup: Setup) -> None:
        self.setup = setup
        for node in NODES:
            self.add_host(node)
            run("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", str(self.directory / f"host{node}"))
        names = self.directory / "hosts"
        names.write_text("127.0.0.1 localhost\n" + "".join(f"10.77.0.{node} cache-{node}\n" for node in NODES))
        run("mount", "--bind", str(names), "/etc/hosts")
        if setup.security == "tls":
            files = ["-keyout", str(self.directory / "tls.key"), "-out", str(self.directory / "tls.crt")]
            run(
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "ed25519",
                "-nodes",
                "-subj",
                "/CN=cache",
                "-addext",
                "basicConstraints=CA:FALSE",
                *files,
            )

    def host(self, node: int) -> str:
        return f"cache-{node}" if self.setup.uses_names else f"10.77.0.{node}"

    def tls_lines(self, port: int) -> list[str]:
        files = {"cert": "tls.crt", "key": "tls.key", "ca-cert": "tls.crt"}
        return [
            "port 0",
            f"tls-port {port}",
            "tls-replication yes",
            *(f"tls-{key}-file {self.directory / name}" for key, name in files.items()),
        ]

    def conf(self) -> str:
        security = {
            "open": ["protected-mode no"],
            "password": [f"requirepass {PASSWORD}", f"masterauth {PASSWORD}"],
            "acl": [
                "user default off",
                f"user app on >{PASSWORD} ~* &* +@all",
                "masteruser app",
                f"masterauth {PASSWORD}",
            ],
            "tls": ["protected-mode no", *self.tls_lines(PORT)],
        }
        lines = ["unixsocket redis.sock", "enable-debug-command yes", *security[self.setup.security], *self.setup.lines]
        return "\n".join([*lines, ""])

    def tls_options(self) -> dict[str, Any]:
        """As redis-py names them."""
        if self.setup.security != "tls":
            return {}
        certificate = str(self.directory / "tls.crt")
        files = {"ssl_certfile": certificate, "ssl_keyfile": str(self.directory / "tls.key")}
        return {"ssl": True, "ssl_ca_certs": certificate, "ssl_check_hostname": False, **files}

    def discovery(self, timeout_s: float = 0.5) -> Any:
        """The Sentinel mode of redis-py."""
        options = self.tls_options() | {"socket_timeout": timeout_s, "socket_connect_timeout": timeout_s}
        options |= {"retry": client.NO_RETRY, "protocol": 2}
        sentinel: Any = Sentinel
        return sentinel(self.sentinels, sentinel_kwargs=options, **options, **self.setup.login())

    def primary(self) -> int:
        discovery = self.discovery()
        return int(until("a primary", lambda: discovery.discover_master("cache"))[0][-1])

    def local(self, node: int, timeout_s: float = 20) -> Any:
        """A client on the host itself."""
        path = str(self.directory / f"host{node}/redis.sock")
        return Redis(
            unix_socket_path=path, socket_timeout=timeout_s, retry=client.NO_RETRY, protocol=2, **self.setup.login()
        )

    def is_replicated(self) -> bool:
        return bool(self.local(self.primary()).wait(2, 200) == 2)

    def server_pids(self, node: int) -> list[int]:
        return self.pids(node, Path(self.setup.executable).name)

    def halt(self, nodes: list[int], number: signal.Signals) -> None:
        """With SIGKILL a power loss, otherwise the stop of the service."""
        if number == signal.SIGKILL:
            pids = [pid for node in nodes for pid in self.pids(node)]
            send_signal(pids, signal.SIGSTOP)
            send_signal(pids, number)
        for node in nodes:
            self.processes[node].send_signal(number)
        until("the end of the processes", lambda: not any(map(self.pids, nodes)))

    @abstractmethod
    def boot(self, node: int) -> None:
        """Starts a host's service."""

    def supervise(self, node: int) -> None:
        """Starts the service again if it has exited, as systemd does."""
        if self.processes[node].poll() is not None:
            self.boot(node)

    @abstractmethod
    def switch_over(self) -> None:
        """Asks for another primary."""

    @abstractmethod
    def set_managers(self, are_running: bool) -> None:
        """Kills or starts the center, or all sentinels."""

    @abstractmethod
    def crash_watcher(self, node: int) -> None:
        """Kills one agent or sentinel, and starts it again."""


class UnderDriver(Agents, Managed):
    """As docs/guides/redis.md sets it up."""

    def __init__(self, directory: Path, setup: Setup) -> None:
        super().__init__(directory)
        self.prepare(setup)
        self.sentinels = [(self.host(node), SENTINEL_PORT) for node in NODES]
        (self.example / "redis.conf").write_text(self.conf())
        self.configure(setup.settings)

    def configure(self, settings: str) -> None:
        """Writes the file of the agents that start from now on, with these further keys."""
        setup = self.setup
        (self.example / "agent.toml").write_text(
            f'center = []\ncluster = "redis:demo"\nredis.conf = "redis.conf"\nredis.server = "{setup.executable}"\n'
            f'redis.sentinel.listen = "0.0.0.0:{SENTINEL_PORT}"\n'
            f'redis.sentinel.tls = "{setup.security == "tls"}"\n{settings}'
        )

    def boot(self, node: int) -> None:
        self.start(node, f"rack{node}")

    def create_group(self, *flags: str) -> None:
        until("the brokers", lambda: [broker["state"] for broker in self.request("nodes")["nodes"]] == ["serving"] * 3)
        self.ctl("group", "create", "cache", "--shards=1", *flags)

    def open(self, *flags: str) -> "UnderDriver":
        for node in NODES:
            self.boot(node)
        self.create_group(*flags)
        self.wait_healthy()
        return self

    def wait_healthy(self) -> None:
        def is_ready(shard: Any) -> bool:
            return bool(shard.get("state") == "ready" and len(shard["isr"]) == len(shard["replicas"]))

        until("a healthy shard", lambda: is_ready(self.shard()) and not self.request("health")["intents"])

    def switch_over(self) -> None:
        shard = self.shard()
        successor = min(shard["isr"], key=lambda node: (node <= (shard["leader"] or 0), node), default=1)
        self.ctl("shard", "transfer", "cache/0", "--to", str(successor))

    def set_managers(self, are_running: bool) -> None:
        if are_running:
            self.start_center()
        else:
            self.center.kill()

    def crash_watcher(self, node: int) -> None:
        self.processes[node].kill()
        self.processes[node].wait()
        self.boot(node)


class UnderSentinel(Managed):
    """Three sentinels with a quorum of two. Like the center, they run apart from the hosts that fail."""

    def __init__(self, directory: Path, setup: Setup) -> None:
        super().__init__(directory)
        self.prepare(setup)
        self.sentinels = [(BRIDGE, SENTINEL_PORT + node) for node in NODES]
        self.watchers: dict[int, subprocess.Popen[bytes]] = {}
        for node in NODES:
            own = f"dir {directory}/host{node}\nreplica-announce-ip {self.host(node)}\n"
            own += f"replicaof {self.host(1)} {PORT}\n" if node != 1 else ""
            (directory / f"redis{node}.conf").write_text(self.conf() + own)
            (directory / f"sentinel{node}.conf").write_text(self.sentinel_conf(SENTINEL_PORT + node))

    def sentinel_conf(self, port: int) -> str:
        lines = ["resolve-hostnames yes", "announce-hostnames yes"] if self.setup.uses_names else []
        lines += [f"monitor cache {self.host(1)} {PORT} 2", f"down-after-milliseconds cache {DOWN_AFTER_MS}"]
        lines += [f"failover-timeout cache {2 * DOWN_AFTER_MS}"]
        lines += [f"auth-{key[:4]} cache {value}" for key, value in self.setup.login().items()]
        listening = self.tls_lines(port) if self.setup.security == "tls" else [f"port {port}"]
        return "\n".join([f"bind {BRIDGE}", *listening, *(f"sentinel {line}" for line in lines), ""])

    def open(self) -> "UnderSentinel":
        for node in NODES:
            self.boot(node)
        until("the replicas", lambda: self.local(1).info("replication")["connected_slaves"] == 2)
        until("their data", lambda: all(self.local(node).info()["master_link_status"] == "up" for node in NODES[1:]))
        self.set_managers(True)

        def knows_everyone(sentinel: Any) -> bool:
            state = sentinel.sentinel_masters()["cache"]
            return bool(state["num-slaves"] == 2 and state["num-other-sentinels"] == 2)

        sentinels = self.discovery().sentinels
        until("the sentinels", lambda: all(map(knows_everyone, sentinels)))
        return self

    def boot(self, node: int) -> None:
        self.spawn_on(node, [self.setup.executable, str(self.directory / f"redis{node}.conf")])

    def start_sentinel(self, node: int) -> None:
        self.watchers[node] = self.spawn(
            f"sentinel{node}", [self.setup.executable, f"sentinel{node}.conf", "--sentinel"]
        )

    def switch_over(self) -> None:
        self.discovery().sentinels[0].sentinel_failover("cache")

    def set_managers(self, are_running: bool) -> None:
        for node in NODES:
            if are_running:
                self.start_sentinel(node)
            else:
                self.watchers[node].kill()

    def crash_watcher(self, node: int) -> None:
        self.watchers[node].kill()
        self.watchers[node].wait()
        self.start_sentinel(node)
