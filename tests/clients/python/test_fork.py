"""Clients and workers under multiprocessing, gunicorn and gevent."""

import importlib.util
import os
import re
import select
import signal
import sys
import unittest

from center import DEADLINE_S, LONG_LEASE, PORTS, PROGRAMS, Center, Running, try_fetch, until
from marks import slow
from programs import FORKS


class Program:
    """A function of programs.py, in a process."""

    def __init__(self, center: Center, name: str, *environment: str) -> None:
        self.output = center.directory / name
        self.process = center.spawn(["env", *environment, sys.executable, PROGRAMS, name, center.endpoints[0]], name)

    def expect(self, pattern: str) -> re.Match[str]:
        try:
            return until(pattern, lambda: re.search(pattern, self.output.read_text()))
        except AssertionError as error:
            error.add_note(self.output.read_text() + self.output.with_suffix(".err").read_text())
            raise


class Forks(unittest.TestCase):
    @slow
    def test_child_of_a_worker_obeys_terminate(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        program = Program(center, "terminating_worker")
        center.create_jobs(4, 1)
        program.expect("(exit code -15\n){4}")
        program.process.terminate()
        self.assertEqual(program.process.wait(DEADLINE_S), 0)

    @slow
    def test_child_follows_its_shard_and_dies_with_the_worker(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        program = Program(center, "careless_worker")
        center.create_jobs(1, 1)
        child = os.pidfd_open(int(program.expect(r"child (\d+)")[1]))
        self.addCleanup(os.close, child)
        program.expect("fail works only in process")
        center.ctl("group delete jobs")
        program.expect("stopping, held: True")
        (center.directory / "proceed").touch()
        program.expect("lost")
        program.process.kill()
        self.assertEqual(select.select([child], [], [], DEADLINE_S)[0], [child])

    @slow
    def test_child_of_a_paused_worker_loses_its_shard(self) -> None:
        center = Center(self)
        program = Program(center, "careless_worker")
        center.create_jobs(1, 1)
        program.expect(r"child \d+")
        program.process.send_signal(signal.SIGSTOP)
        program.expect("stopping, held: False")

    def test_forks_lose_no_write_and_no_event(self) -> None:
        for environment in [], ["GRPC_ENABLE_FORK_SUPPORT=1"]:
            with self.subTest(environment):
                Program(Center(self), "forks_during_requests", *environment).expect(
                    rf"^(\d+\n){{{FORKS}}}all events: True"
                )

    def test_watch_and_lock_stay_with_the_parent(self) -> None:
        program = Program(Center(self), "inherited_objects")
        program.expect("this watch works only in process .*\nrelease works only in process")
        program.expect("held in the child: True\nended: True, held: False")

    @slow
    def test_inherited_groups_use_the_tables_of_the_child(self) -> None:
        Program(Center(self), "inherited_groups").expect("found shard 1")

    @slow
    def test_child_names_disabled_fork_support(self) -> None:
        Program(Center(self), "fork_after_request", "GRPC_ENABLE_FORK_SUPPORT=0").expect("FORK_SUPPORT is off")


@unittest.skipUnless(all(map(importlib.util.find_spec, ("gunicorn", "gevent"))), "needs gunicorn and gevent")
class Servers(unittest.TestCase):
    def check_lookups_under_gunicorn(self, flag: str) -> None:
        center = Center(self, 1, LONG_LEASE)
        first = Running(center, 1)
        center.create_jobs(1, 1)
        address = f"127.0.0.1:{next(PORTS)}"
        flags = [flag, f"--bind={address}", f"--pythonpath={PROGRAMS.parent}", "--no-control-socket"]
        app = f"programs:lookup_app({center.endpoints[0]!r})"
        server = center.spawn([sys.executable, "-m", "gunicorn", *flags, app], "gunicorn")
        self.addCleanup(server.wait, DEADLINE_S)
        self.addCleanup(server.terminate)
        until("the first owner", lambda: try_fetch(f"http://{address}") == [1, False])
        Running(center, 2)
        center.wait_serving(2)
        first.stop()
        until("the next owner", lambda: try_fetch(f"http://{address}") == [2, False])

    @slow
    def test_lookups_stay_current_under_gunicorn_preload(self) -> None:
        self.check_lookups_under_gunicorn("--preload")

    @slow
    def test_lookups_stay_current_under_gunicorn_gevent(self) -> None:
        self.check_lookups_under_gunicorn("--worker-class=gevent")

    @slow
    def test_worker_runs_under_gevent_and_the_limits_are_named(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        program = Program(center, "gevent_worker")
        program.expect("created before gevent patched")
        center.create_jobs(1, 1)
        program.expect("node=1")
        program.process.terminate()
        program.expect("forked after a client was used under gevent")
        program.expect("under gevent, is_held works only")
        self.assertEqual(program.process.wait(DEADLINE_S), 0)
