"""The guide "Run your broker in production", with its unit, on the three machines of the production set-up."""

import os
import sys
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from machines import DEADLINE_SECONDS, RETRY_SECONDS, Machine, on_host
from manual import DOCS, follow, section
from tiny_load import Load

from placement_client import Client, Tls

GUIDE = "guides/run-your-broker"
BROKERS = [f"10.0.0.{number}:9301" for number in (1, 2, 3)]
MEMBERS = [f"10.0.0.{number}:8871" for number in (1, 2, 3)]
SHARDS = 6
LOAD_SECONDS_MAX = 600
BELOW_MIN_ISR = "too few in-sync replicas"
JOURNAL = "journalctl --output=cat --unit=tiny-broker"
# The broker's next process registers and becomes ready, but cannot replicate until the rules are deleted.
RULES = ["blackhole dport 9311", "blackhole sport 9311"]
SLOW_RETURN = "[Service]\n" + "".join(f"ExecStartPre=+ip rule add {rule}\n" for rule in RULES)


class Brokers(unittest.TestCase):
    """The guide's brokers under a load."""

    def prepare(self) -> None:
        """Runs before anything is installed."""

    def setUp(self) -> None:
        self.machines = [Machine(self, number) for number in (1, 2, 3)]
        self.first, self.second, _ = self.machines
        self.prepare()
        follow(section("guides/production", "Production set-up"), self.machines)
        self.first.copy(Path(os.environ["PROGRAMS"]) / "examples/tiny_broker", "/root/release")
        self.first.copy(DOCS.parent / "example/deploy/tiny-broker.service", "/root/release")
        follow(section(GUIDE, "With systemd"), self.machines)
        self.await_health()

        on_host("ip address replace 10.0.0.254/24 dev lan")
        self.threads = self.enterContext(ThreadPoolExecutor())
        self.load = Load(lambda: BROKERS, "orders", SHARDS)
        self.writing = self.threads.submit(self.load.write, LOAD_SECONDS_MAX)
        self.addCleanup(self.load.stop.set)
        self.await_writes()

    def await_health(self) -> None:
        self.first.until("placement-ctl cluster health tiny:main -o json | grep '\"under_replicated\": 0'")
        self.first.until(f"placement-ctl cluster health tiny:main -o json | grep '\"writable\": {SHARDS}'")

    def await_writes(self) -> None:
        """Waits for ten more records in each shard, or for one to be refused."""
        wanted, end = self.load.count() + 10 * SHARDS, time.monotonic() + DEADLINE_SECONDS
        while self.load.count() < wanted and BELOW_MIN_ISR not in self.load.summary():
            self.assertLess(time.monotonic(), end, self.load.summary())
            time.sleep(RETRY_SECONDS)

    def assert_nothing_lost(self) -> None:
        self.await_health()
        self.await_writes()
        self.load.stop.set()
        self.writing.result()
        self.assertEqual(self.load.wrong_shards(), [])
        print(f"\n{self.load.summary()}", file=sys.stderr)


class CenterUpgrade(Brokers):
    def prepare(self) -> None:
        for machine in self.machines:
            machine.run("mv new.deb next.deb && cp old.deb new.deb")

    def billing_client(self) -> Client:
        """The client of a new user that may consume from the brokers' cluster."""
        self.first.run("""
            placement-ctl cert issue client billing; placement-ctl user add billing --no-password
            placement-ctl role add billing; placement-ctl user grant billing billing
            placement-ctl role grant-cluster billing consume tiny:main
        """)
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        files = [directory / f"client-{name}" for name in ("ca.crt", "billing.crt", "billing.key")]
        for file in files:
            file.write_text(self.first.run(f"cat certs/{file.name}") + "\n")
        return Client(MEMBERS, cluster="tiny:main", tls=Tls(*files))

    def consume(self, client: Client) -> int:
        """Commits one offset after another until the load ends, and returns their number."""
        commits = 0
        with client, client.subscribe(["orders"], "billing") as consumer:
            for commits, shard in enumerate(consumer, 1):
                shard.commit((shard.offset or 0) + 1)
                if self.load.stop.wait(RETRY_SECONDS / SHARDS):
                    return commits
        return commits

    def test_center_of_the_last_release_is_upgraded_under_load(self) -> None:
        writes = "while [[ ! -e stop ]]; do placement-ctl kv put color blue 2>&1 >/dev/null | tee -a failures; done"
        self.first.run(f"touch failures; ({writes}; touch stopped) >/dev/null 2>&1 &")
        consuming = self.threads.submit(self.consume, self.billing_client())
        self.first.until("placement-ctl --cluster tiny:main consumer show orders billing")
        failures = self.load.failures.copy()
        for machine in self.machines:
            machine.install("next")
        for machine in self.machines:
            self.first.until(f"placement-ctl member check 10.0.0.{machine.number}")
            machine.run("systemctl restart placement-center")
            self.first.run("placement-ctl status --all --watch")
            self.await_writes()
        self.first.run("touch stop")
        self.first.until("test -e stopped")
        self.assertEqual(self.first.run("cat failures"), "")
        self.assertEqual(self.load.failures, failures)
        self.first.run("placement-ctl cluster health worker:shop --check")
        self.assert_nothing_lost()
        self.assertGreater(consuming.result(), SHARDS)


class BrokerGuide(Brokers):
    def test_broker_upgrade_waits_for_one_that_is_slow_to_return(self) -> None:
        self.first.write("/etc/systemd/system/tiny-broker.service.d/slow.conf", SLOW_RETURN)
        self.first.run("systemctl daemon-reload")
        upgrade = self.threads.submit(follow, section(GUIDE, "Upgrade with systemd"), self.machines)
        self.second.until(f"{JOURNAL} | grep -E 'not stopping while|stopped cleanly'")
        self.await_writes()
        self.assertNotIn(BELOW_MIN_ISR, self.load.summary())
        self.assertNotIn("transferring leadership", self.second.run(JOURNAL))
        self.second.until(f"{JOURNAL} | grep 'broker 1 is not in sync'")

        self.first.run("; ".join(f"ip rule delete {rule}" for rule in RULES))
        upgrade.result()
        for machine in self.machines:
            journal = machine.run(JOURNAL)
            self.assertEqual([journal.count(text) for text in ("stopped cleanly", "registered, epoch")], [1, 2])
        self.assert_nothing_lost()
        self.assertNotIn(BELOW_MIN_ISR, self.load.summary())

    def test_broker_outlasts_faults_and_stops_with_all_others(self) -> None:
        follow(section(GUIDE, "Faults to try"), self.machines)
        self.assertEqual(self.second.run(JOURNAL).count("registered, epoch"), 2)
        self.assert_nothing_lost()
        # The deadline of a command is shorter than the limit of the safe stop.
        list(self.threads.map(lambda machine: machine.run("systemctl stop tiny-broker"), self.machines))
        for machine in self.machines:
            self.assertIn("stopped cleanly", machine.run(JOURNAL))
