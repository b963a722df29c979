"""What a host, a platform or an administrator may do to example/postgres, none of which may harm the database."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from faults import ADOPTED, BIN, Postgres
from rig import BINARIES, BRIDGE, NODES, run, run_tests, send_signal, until


class Rig(Postgres):
    """Broker 2 has a database. No agent runs yet, so that a test can change their names and environment."""

    def set_up(self) -> None:
        self.directory.chmod(0o755)
        self.names = {node: self.host(node) for node in NODES}
        self.homes = {node: self.directory / f"host{node}" for node in NODES}
        self.environment: list[str] = []
        self.create_database(self.homes[2])

    def start(self, node: int, rack: str) -> None:
        flags = {"conf": "example/agent.toml", "center": f"{BRIDGE}:8871", "node": node, "rack": rack}
        flags |= {"address": f"{self.names[node]}:{self.PORT}", "data": self.homes[node]}
        agent = [str(BINARIES / "placement-agent"), *(f"--{key}={it}" for key, it in flags.items())]
        self.spawn_on(node, ["env", *self.environment, *agent])

    def stop(self, node: int) -> None:
        self.processes[node].terminate()
        self.processes[node].wait(60)

    def form(self) -> None:
        self.adopt(NODES)
        self.wait_in_sync(*NODES)
        self.settle()

    def data(self, node: int) -> Path:
        return self.homes[node] / "pgdata"

    def configure(self, text: str) -> None:
        with (self.data(2) / "postgresql.conf").open("a") as conf:
            conf.write(f"{text}\n")

    def prepare(self, query: str) -> None:
        """Runs a statement in the stopped database."""
        command = [str(BIN / "postgres"), "--single", "-D", str(self.data(2)), "--exit-on-error=on"]
        subprocess.run(command, input=query.encode(), user="postgres", cwd="/", check=True, capture_output=True)

    def psql(self, node: int) -> list[str]:
        return [str(BIN / "psql"), "-XAtq", f"host={self.names[node].strip('[]')} user=postgres connect_timeout=5"]

    def sql(self, node: int, query: str) -> str:
        return run("timeout", "30", *self.psql(node), "-c", query).strip()

    def postmaster(self, node: int) -> str:
        return (self.data(node) / "postmaster.pid").read_text().split()[0]

    def wait_in_sync(self, *nodes: int) -> None:
        until(f"the ISR {nodes}", lambda: sorted(self.shard()["isr"]) == sorted(nodes))

    def wait_logged(self, node: int, text: str) -> None:
        until(f"{text!r} in the log", lambda: text in (self.directory / f"host{node}.out").read_text())

    def wait_reported(self, text: str) -> None:
        until(f"{text!r} in health", lambda: text in json.dumps(self.request("health")))

    def commit_and_transfer(self) -> None:
        self.sql(2, "INSERT INTO rows VALUES ('new')")
        self.ctl("shard", "transfer", "db/0", "--to", "3")
        until("a commit on the successor", lambda: self.sql(3, "INSERT INTO rows VALUES ('newer') RETURNING key"))
        self.settle()
        for node in NODES:
            until("the rows", lambda: self.sql(node, "SELECT count(*) FROM rows") == str(ADOPTED + 2))  # noqa: B023

    def recycle_wal(self) -> None:
        self.sql(2, "ALTER SYSTEM SET wal_keep_size = 0")
        self.sql(2, "SELECT pg_reload_conf()")
        for _ in range(4):
            for query in ("INSERT INTO rows VALUES ('missed')", "SELECT pg_switch_wal()", "CHECKPOINT"):
                self.sql(2, query)

    def assert_refused(self, message: str) -> None:
        def files() -> dict[Path, int]:
            return {path: path.lstat().st_ctime_ns for path in self.data(2).rglob("*")}

        before = files()
        self.start(2, "rack2")
        self.wait_logged(2, message)
        self.stop(2)
        assert files() == before, "the database has changed"

    def tablespace_statement(self) -> str:
        run("install", "-d", "-o", "postgres", str(self.directory / "space"))
        return f"CREATE TABLESPACE space LOCATION '{self.directory}/space'"

    def link_wal(self, node: int) -> None:
        wal = self.data(node) / "pg_wal"
        wal.symlink_to(wal.rename(self.homes[node] / "wal"))


def package_upgrades(rig: Rig) -> None:
    packages = shutil.copytree(BIN.parents[1], rig.directory / "packages")
    run("mount", "--bind", str(packages), str(BIN.parents[1]))
    # Stands for a newer major version, of which only the clients work with this database.
    (packages / "99/bin").mkdir(parents=True)
    for program in BIN.iterdir():
        is_client = program.name in ("psql", "pg_isready")
        (packages / "99/bin" / program.name).symlink_to(program if is_client else "/bin/false")
    rig.form()
    postmaster = rig.postmaster(2)
    # A minor upgrade replaces each program. Until their libraries have followed, they do not run.
    own = packages / BIN.parent.name / "bin"
    earlier = own.rename(own.with_name("earlier"))
    own.mkdir()
    for program in earlier.iterdir():
        (own / program.name).write_text("#!/bin/sh\nexit 127\n")
        (own / program.name).chmod(0o755)
    time.sleep(6)
    for program in earlier.iterdir():
        Path(shutil.copy(program, own / "new")).replace(own / program.name)
    rig.settle()
    assert (rig.leader(), rig.postmaster(2)) == (2, postmaster)
    rig.commit_and_transfer()


def unauthenticated_login_and_quoted_address(rig: Rig) -> None:
    rig.form()
    login = subprocess.run(
        ["env", "PGPASSFILE=/none", *rig.psql(2), "-wc", "SELECT 1"], capture_output=True, check=False
    )
    assert b"no password supplied" in login.stderr, "a local user is the superuser"
    hook = [str(rig.directory / "example/postgres.sh"), "lead"]
    environment = {"PATH": "/usr/bin:/bin", "PLACEMENT_DATA": str(rig.homes[2]), "PLACEMENT_ADDRESS": "a:1"}
    environment["PLACEMENT_IN_SYNC"] = "b'\narchive_command = 'touch ran"
    result = subprocess.run(hook, env=environment, capture_output=True, timeout=30, check=False)
    assert b"an address is not HOST:PORT" in result.stderr, result.stderr


def environment_and_log_rotation(rig: Rig) -> None:
    (rig.directory / "psqlrc").write_text("\\timing on\n\\x\n")
    rig.environment = ["PGUSER=app", "PGSERVICE=none", "PGAPPNAME=app", "PGSSLMODE=require", "PGDATA=/none"]
    rig.environment += ["LC_ALL=xx_XX.UTF-8", "LANGUAGE=de", f"PSQLRC={rig.directory}/psqlrc"]
    rig.configure("logging_collector = on\nlog_filename = 'server.log'")
    rig.form()
    (rig.data(2) / "log/server.log").rename(rig.data(2) / "log/server.log.1")
    rig.sql(2, "SELECT pg_rotate_logfile()")
    send_signal([rig.processes[2].pid, int(rig.postmaster(2))], signal.SIGHUP)
    rig.commit_and_transfer()


def long_names(rig: Rig) -> None:
    rig.names = {node: f"Postgres.{'orders-' * 8}db.Zone-{node}.svc.cluster.local" for node in NODES}
    (rig.directory / "hosts").write_text("".join(f"{rig.host(node)} {rig.names[node]}\n" for node in NODES))
    run("mount", "--bind", str(rig.directory / "hosts"), "/etc/hosts")
    rig.form()
    assert rig.sql(2, "SELECT count(DISTINCT application_name) FROM pg_stat_replication WHERE sync_priority > 0") == "2"
    rig.commit_and_transfer()


def ipv6(rig: Rig) -> None:
    run("ip", "address", "add", "fd77::fe/64", "dev", "switch", "nodad")
    for node in NODES:
        run("ip", "-n", f"host{node}", "address", "add", f"fd77::{node}/64", "dev", "eth0", "nodad")
        rig.names[node] = f"[FD77::{node}]"
    rig.form()
    rig.commit_and_transfer()


def long_directories(rig: Rig) -> None:
    rig.homes = {node: home.rename(f"{home} it's a volume, {'x' * 100}") for node, home in rig.homes.items()}
    rig.form()
    rig.commit_and_transfer()


def adopting_a_layout(rig: Rig) -> None:
    rig.prepare(rig.tablespace_statement())
    rig.assert_refused("pgdata/pg_tblspc/")
    rig.prepare("DROP TABLESPACE space")
    rig.link_wal(2)
    rig.assert_refused("pgdata/pg_wal is a")


def adopting_unlogged_tables(rig: Rig) -> None:
    rig.prepare("CREATE UNLOGGED TABLE sessions AS SELECT 1 AS id")
    rig.assert_refused("adoption empties unlogged tables")
    (rig.homes[2] / "empty-unlogged").touch()
    rig.form()
    assert rig.sql(2, "SELECT count(*) FROM sessions") == "0"


def adopting_no_database(rig: Rig) -> None:
    (rig.data(2) / "PG_VERSION").unlink()
    rig.assert_refused("is not a database")
    run("find", str(rig.data(2)), "-mindepth", "1", "-delete")
    rig.adopt(NODES)
    rig.wait_reported("its program reports none")
    assert not any(rig.data(node).exists() for node in NODES)


def later_layout(rig: Rig) -> None:
    rig.form()
    result = subprocess.run(
        [*rig.psql(2), "-c", rig.tablespace_statement()], capture_output=True, timeout=30, check=False
    )
    assert b"Permission denied" in result.stderr, "the tablespace was created"
    rig.stop(3)
    rig.link_wal(3)
    rig.start(3, "rack3")
    rig.wait_reported("pgdata/pg_wal is a")
    rig.wait_in_sync(*NODES)
    # A copy would leave this file out.
    rules = rig.data(2) / "pg_hba.conf"
    rules.symlink_to(rules.rename(rig.homes[2] / "rules"))
    rig.wait_logged(2, "pgdata/pg_hba.conf is a")
    rig.stop(1)
    shutil.rmtree(rig.data(1))
    rig.start(1, "rack1")
    rig.wait_logged(1, "the primary's layout cannot be copied")
    assert not rig.data(1).exists()
    rig.sql(2, "INSERT INTO rows VALUES ('new')")


def full_disk(rig: Rig) -> None:
    home = rig.homes[3]

    def leave_free(megabytes: int) -> None:
        run("mount", "-o", f"remount,size={shutil.disk_usage(home).used + (megabytes << 20)}", str(home))

    run("mount", "-t", "tmpfs", "-o", "size=1g,mode=755", "tmpfs", str(home))
    rig.form()
    leave_free(0)
    rig.wait_reported("the disk is too full")
    # More than the reserve, and less than a copy needs.
    leave_free(265)
    rig.stop(3)
    rig.recycle_wal()
    (rig.data(3) / "old").touch()
    rig.start(3, "rack3")
    rig.wait_logged(3, "the offline hook ended")
    rig.wait_reported("the disk is too full")
    assert (rig.data(3) / "old").exists() and not (home / "copying").exists()
    leave_free(1000)
    rig.wait_in_sync(*NODES)


def copy_outgrows_the_disk(rig: Rig) -> None:
    run("mount", "-t", "tmpfs", "-o", "size=300m,mode=755", "tmpfs", str(rig.homes[3]))
    # Is no part of any database's size.
    run("truncate", "--size=1G", str(rig.data(2) / "dump"))
    rig.adopt((2, 3))
    rig.wait_logged(3, "the disk is too full")
    (rig.data(2) / "dump").unlink()
    run("mount", "-o", "remount,size=1g", str(rig.homes[3]))
    rig.wait_in_sync(2, 3)
    assert "No space left" not in (rig.directory / "host3.out").read_text()


def all_connections_held(rig: Rig) -> None:
    rig.form()
    postmaster = rig.postmaster(2)
    limit = int(rig.sql(2, "SHOW max_connections"))
    sessions: list[subprocess.Popen[bytes]] = []

    def holds_all() -> bool:
        session = subprocess.Popen(
            [*rig.psql(2), "-c", "SELECT 1", "-f-"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        if session.stdout and session.stdout.readline():
            sessions.append(session)
        return len(sessions) == limit

    until("all connections", holds_all)
    rig.stop(3)
    assert sessions[0].stdin
    os.write(
        sessions[0].stdin.fileno(),
        b"INSERT INTO rows VALUES ('held') RETURNING key \\g " + bytes(rig.directory / "row\n"),
    )
    until("the commit", lambda: (rig.directory / "row").read_text() == "held\n")
    rig.start(3, "rack3")
    rig.wait_in_sync(*NODES)
    assert (rig.leader(), rig.postmaster(2)) == (2, postmaster)


def recycled_wal(rig: Rig) -> None:
    rig.form()
    receiver = int(rig.sql(3, "SELECT pid FROM pg_stat_wal_receiver"))
    send_signal([receiver], signal.SIGSTOP)
    rig.sql(2, f"SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE client_addr = '{rig.host(3)}'")
    rig.wait_in_sync(1, 2)
    rig.recycle_wal()
    send_signal([receiver], signal.SIGCONT)
    rig.wait_logged(3, "has already been removed")
    until("a shard that is not ready", lambda: "ready" not in rig.ctl("shard", "list").split())

    def is_copied() -> bool:
        listing = rig.ctl("shard", "list")
        has_rows = rig.sql(3, "SELECT count(*) > 0 FROM rows WHERE key = 'missed'") == "t"
        assert has_rows or "ready" not in listing.split(), listing
        return has_rows

    until("the copy", is_copied)
    rig.wait_in_sync(*NODES)
    rig.settle()


def needless_offline(rig: Rig) -> None:
    rig.form()
    rig.stop(3)
    (rig.data(3) / "old").touch()
    values = {"DATA": rig.homes[3], "ADDRESS": f"{rig.host(3)}:5432", "LEADER": f"{rig.host(2)}:5432"}
    values |= {"STEP": "follow", "EPOCH": rig.shard()["leader_epoch"]}
    command = ["env", *(f"PLACEMENT_{key}={it}" for key, it in values.items()), f"{rig.example}/postgres.sh", "offline"]
    subprocess.run(command, user="postgres", cwd="/", timeout=60, check=True)
    assert (rig.data(3) / "old").exists(), "a sound standby was replaced"


ALL = (
    recycled_wal,
    full_disk,
    all_connections_held,
    package_upgrades,
    unauthenticated_login_and_quoted_address,
    environment_and_log_rotation,
    long_names,
    ipv6,
    long_directories,
    adopting_a_layout,
    adopting_unlogged_tables,
    adopting_no_database,
    later_layout,
    copy_outgrows_the_disk,
    needless_offline,
)
TESTS = {test.__name__: test for test in ALL}

if __name__ == "__main__":
    sys.exit(run_tests(list(TESTS), lambda name, directory: TESTS[name](Rig(directory))))
