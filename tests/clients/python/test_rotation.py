"""The procedures of docs/guides/credentials.md under a Python worker and an agent, and what both log when they fail."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from center import BINARIES, CTL, LONG_LEASE, Center, Link, Running, until
from marks import slow
from placement_client import UnavailableError

TLS = 'tls = { ca = "certs/client-ca.crt", cert = "certs/client-ann.crt", key = "certs/client-ann.key" }'
LOGIN = 'login = { user = "bob", password_file = "password" }'


def start_agent(center: Center, settings: str, endpoint: str = "") -> None:
    (center.directory / "agent.toml").write_text(settings)
    flags = ["--conf=agent.toml", f"--center={endpoint or center.endpoints[0]}", "--cluster=worker:main"]
    flags += ["--node=2", "--data=agent-data", "--measure-load=false"]
    center.spawn([BINARIES.resolve() / "placement-agent", *flags, "--", "sleep", "600"], "agent")


def restart(center: Center, member: int = 0) -> None:
    center.kill(member)
    center.start(member)


def printed(center: Center, command: str) -> str:
    arguments = [str(CTL), *center.ctl_flags, *command.split()]
    done = subprocess.run(arguments, cwd=center.directory, text=True, capture_output=True, timeout=120)
    return done.stdout + done.stderr


class Rotation(unittest.TestCase):
    def check_connected(self, center: Center, step: str) -> None:
        """Both brokers watch and send heartbeats, or they could not confirm a new configuration."""
        center.client(tls=center.tls("root")).get("ready")
        center.ctl(f"broker config step={step}")
        until(f"both brokers after {step}", lambda: center.show("broker config")["in_force"] == [1, 2])

    def test_clients_follow_a_new_ca(self) -> None:
        center = Center(self, 1, "--tls-client-crl=certs/client-ca.crl", tls=True)
        idle = center.client(tls=center.tls("ann"))
        Running(center, 1, client=center.client(tls=center.tls("ann")), on_config=id)
        start_agent(center, TLS)
        center.create_jobs(2, 2)
        center.ctl("cert init --dir new")
        for subject in "member 1", "client root", "client ann":
            center.ctl(f"cert issue {subject} --dir new")

        def install(*patterns: str, mode: str = "wb") -> None:
            for file in (file for pattern in patterns for file in (center.directory / "new").glob(pattern)):
                with (center.directory / "certs" / file.name).open(mode) as target:
                    target.write(file.read_bytes())
            restart(center)
            self.check_connected(center, patterns[0] + mode)

        install("client-ca.cr?", mode="ab")
        install("client-ann.crt")
        install("client-ann.key", "client-root.*", "node-1.*")
        install("client-ca.cr?")
        idle.get("ready")

        center.ctl("cert revoke --dir new new/client-ann.crt")
        (center.directory / "new/client-ca.crl").replace(center.directory / "certs/client-ca.crl")
        restart(center)
        log = center.directory / "agent.err"
        until(
            "the cause", lambda: any("heartbeat" in line and "revoked" in line for line in log.read_text().splitlines())
        )
        with self.assertLogs("placement_client") as logs:
            self.assertRaises(UnavailableError, center.client(tls=center.tls("ann"), timeout=2).get, "ready")
        self.assertIn("cannot connect to", str(logs.output))

    @slow
    def test_clients_follow_a_new_password(self) -> None:
        center = Center(self, 1, LONG_LEASE, tls=True)
        password = center.directory / "password"
        password.write_text("old\n")
        for command in "user add root --no-password", "user grant root root", "access restrict":
            center.ctl(command)
        center.ctl("team add bob worker:main --new-password-file password")
        client = center.client(tls=center.tls("ann"), user="bob", password_file=password)
        Running(center, 1, client=client, on_config=id)
        start_agent(center, f"{TLS}\n{LOGIN}")
        center.create_jobs(2, 2)

        password.write_text("new\r\n", encoding="utf-16")
        center.ctl("user password bob --new-password-file -", "old\n")
        self.check_connected(center, "file")
        center.ctl("user password bob --new-password-file password")
        self.check_connected(center, "password")
        self.assertIn("its user bob does not exist", printed(center, "user delete bob"))

    @slow
    def test_doctor_finds_half_replaced_certificates(self) -> None:
        flags = "--tls-peer-cert=certs/node-1-peer.crt", "--tls-peer-key=certs/node-1-peer.key"
        center = Center(self, 1, *flags, "--tls-peer-ca=certs/peer-ca.crt", tls=True)
        self.assertNotIn("after a restart", printed(center, "doctor"))
        center.ctl("cert init --dir new")
        (center.directory / "new/peer-ca.crt").replace(center.directory / "certs/peer-ca.crt")
        (center.directory / "certs/node-1.key").write_text("")
        until("two findings", lambda: printed(center, "doctor").count("files after a restart") == 2)

    @slow
    def test_doctor_finds_a_skipped_round_of_the_token(self) -> None:
        file = Path(self.enterContext(tempfile.TemporaryDirectory())) / "token"
        file.write_text("old-token-0123456789")
        center = Center(self, 3, f"--cluster-token-file={file}")
        # Doctor reads a member's metrics at the address that it publishes through the leader.
        until("the address of node-3", lambda: f":{center.http[2]}" in center.ctl("member list"))
        file.write_text("new-token-0123456789\nold-token-0123456789")
        restart(center, 2)
        until("the finding", lambda: "node-3 cannot call the leader" in printed(center, "doctor"))

    def test_members_follow_a_new_token(self) -> None:
        old = "old-token-0123456789"
        new = "new-token-0123456789"
        file = Path(self.enterContext(tempfile.TemporaryDirectory())) / "token"
        file.write_text(old)
        # Of two members, each is needed for a linearizable read.
        center = Center(self, 2, f"--cluster-token-file={file}")
        for tokens in f"{old}\n{new}\n", f"{new}\r\n{old}", new:
            file.write_text(tokens)
            for member in range(2):
                restart(center, member)
                center.client(center.endpoints[member]).get("ready")
        file.write_text(old)
        restart(center)
        until("a refusal", lambda: "token mismatch" in (center.directory / "member0.err").read_text())

    @slow
    def test_an_agent_that_gets_no_responses_loses_its_shards(self) -> None:
        center = Center(self)
        link = Link(self, center.grpc[0])
        worker = Running(center, 1)
        start_agent(center, "", link.address)
        center.create_jobs(2, 2)
        link.is_muted = True
        until("the failover", lambda: len(worker.shards) == 2)
