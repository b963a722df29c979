"""Adopts a PostgreSQL database with example/postgres, and commits rows through kills, pauses, transfers and drains."""

import itertools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from rig import Agents, Writer, isolated, run, send_signal, until

BIN = max(Path("/usr/lib/postgresql").glob("*/bin"), default=Path())
ADOPTED = 1000
PASSWORD = "not-a-secret"
# As in docs/guides/postgres.md.
AUTHENTICATION = ["--auth-local=peer", "--auth-host=scram-sha-256"]


def sql(node: int, query: str) -> str:
    server = f"host=10.77.0.{node} user=postgres connect_timeout=2"
    return run("timeout", "5", str(BIN / "psql"), "-XAtq", server, "-c", query).strip()


class Postgres(Agents):
    """Four servers, three of which have the database."""

    EXAMPLE, GROUP, PORT = "postgres", "db", 5432

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        for node in range(1, 5):
            self.add_host(node)
        self.set_up()

    def set_up(self) -> None:
        self.create_database(self.directory / "host2")
        self.adopt(range(1, 5))
        self.settle()

    def adopt(self, nodes: Sequence[int]) -> None:
        for node in nodes:
            self.start(node, f"rack{node}")
        serving = ["serving"] * len(nodes)
        until("the brokers", lambda: [it["state"] for it in self.request("nodes")["nodes"]] == serving)
        self.ctl("group", "create", "db", "--shards", "1", "--adopt-from", "2")

    def create_database(self, home: Path) -> None:
        shutil.chown(home, "postgres")
        data = home / "pgdata"
        rows = f"CREATE TABLE rows AS SELECT 'adopted:' || n AS key FROM generate_series(1, {ADOPTED}) n".encode()
        (home / "password").write_text(PASSWORD)
        for command in (["initdb", *AUTHENTICATION, "--pwfile=password"], ["postgres", "--single"]):
            arguments = [str(BIN / command[0]), *command[1:], "-D", str(data)]
            subprocess.run(arguments, input=rows, user="postgres", cwd=home, check=True, stdout=subprocess.DEVNULL)
        with (data / "pg_hba.conf").open("a") as rules:
            rules.write("host all,replication all samenet scram-sha-256\n")
        passwords = self.directory / "example/pgpass"
        passwords.write_text(f"*:*:*:postgres:{PASSWORD}\n")
        passwords.chmod(0o600)
        shutil.chown(passwords, "postgres")
        os.environ["PGPASSFILE"] = str(passwords)

    def leader(self) -> int:
        return int(until("a leader", lambda: self.shard()["leader"]))

    def settle(self) -> None:
        def is_settled() -> bool:
            health = self.request("health")
            return bool(health["healthy"] and not health["intents"] and not health["nodes_not_serving"])

        until("a healthy cluster", is_settled)

    def strike(self, fault: str) -> None:
        """Takes the shard from its primary, of which no process may be left when the successor is elected."""
        old = self.leader()
        processes, agent = set(self.pids(old, "postgres")), self.processes[old]
        match fault:
            case "kill the agent":
                agent.kill()
            case "kill the postmaster":
                pid = (self.directory / f"host{old}/pgdata/postmaster.pid").read_text().split()[0]
                send_signal([int(pid)], signal.SIGKILL)
            case "pause the agent":
                agent.send_signal(signal.SIGSTOP)
            case "pause PostgreSQL":
                send_signal(processes, signal.SIGSTOP)
            case "cut off":
                self.set_connected(old, False)
            case "transfer":
                # Takes effect with the restart, and reaches the standbys when this server leads again.
                sql(old, f"ALTER SYSTEM SET max_connections = {int(sql(old, 'SHOW max_connections')) + 10}")
                self.ctl("shard", "transfer", "db/0", "--to", str(max(set(self.shard()["isr"]) - {old})))
            case "drain":
                self.ctl("node", "drain", str(old))
        until("a successor", lambda: self.leader() != old)
        assert processes and not processes & set(self.pids(old)), "the old primary has processes left"
        self.set_connected(old, True)
        agent.send_signal(signal.SIGCONT)
        if agent.poll() is not None:
            self.start(old, f"rack{old}")
        if fault == "drain":
            until("the drop", lambda: not (self.directory / f"host{old}/pgdata").exists())
            self.ctl("node", "undrain", str(old))
        # So many faults put a broker on an ever longer probation.
        self.ctl("broker", "uncordon", str(old))
        self.settle()


FAULTS = (
    "kill the agent",
    "transfer",
    "pause the agent",
    "drain",
    "kill the postmaster",
    "pause PostgreSQL",
    "cut off",
)


def run_inside(rounds: int, directory: Path) -> None:
    rig = Postgres(directory)
    writer = Writer("row", lambda key: sql(rig.leader(), f"INSERT INTO rows VALUES ('{key}')"))
    for fault in itertools.islice(itertools.cycle(FAULTS), rounds):
        started = time.monotonic()
        rig.strike(fault)
        settled = time.monotonic()
        until("commits", lambda: len(writer.times_after(settled)) > 10)  # noqa: B023
        expected = set(writer.written) | {f"adopted:{n + 1}" for n in range(ADOPTED)}
        lost = expected - set(until("the rows", lambda: sql(rig.leader(), "SELECT key FROM rows")).split())
        assert not lost, f"{fault}: lost {lost}"
        gap = max(b - a for a, b in itertools.pairwise([started, *writer.times_after(started)]))
        print(f"ok: {fault}; {len(expected)} rows, no commit for {gap:.1f} s", flush=True)
    writer.stop()


def main(arguments: list[str]) -> int:
    if arguments[:1] == ["--inside"]:
        run_inside(int(arguments[1]), Path(arguments[2]))
        return 0
    directory = Path(tempfile.mkdtemp(prefix="postgres-"))
    directory.chmod(0o755)
    command = [sys.executable, __file__, "--inside", "".join(arguments) or "20", str(directory)]
    if subprocess.run(isolated(command), check=False).returncode != 0:
        print(f"FAILED; see {directory}")
        return 1
    shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
