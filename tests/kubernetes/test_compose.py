"""The Compose file's services, as Compose resolves them, and the image's default command."""

import json
import os
import shutil
import tempfile
import unittest
from pathlib import Path

from containers import Container, Image, Interface, Mount, Network, Spec
from support import ROOT, CommandError, Json, run, until
from writer import Writer

CONFIG = ["docker-compose", "--file", str(ROOT / "packaging/compose.yaml"), "config", "--format=json"]
TOKEN = {"PLACEMENT_CENTER_CLUSTER_TOKEN": "a-token-for-tests-only"}
VOLUME = "/var/lib/placement-center"


class Compose(unittest.TestCase):
    def setUp(self) -> None:
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="compose-test-")))
        self.image = Image(self.work / "image")
        self.network = Network(self.work / "names")
        self.addCleanup(self.network.close)
        self.addresses: dict[str, str] = {}

    def start(self, name: str, service: Json) -> Container:
        """Starts a service at a new address. A new volume belongs to the image's user, as in Docker."""
        mounts = [Mount(self.work / volume["source"], volume["target"]) for volume in service["volumes"]]
        for mount in mounts:
            mount.source.mkdir(0o770, exist_ok=True)
            os.chown(mount.source, self.image.user, self.image.group)
        interface = Interface()
        self.addCleanup(interface.close)
        self.addresses[name] = interface.address
        self.network.publish(self.addresses)
        command = service.get("command", self.image.command)
        spec = Spec(service["hostname"], command, self.image.user, [self.image.group], service["environment"], mounts)
        container = Container(self.image, self.network, interface, spec, self.work / f"{interface.address}.log")
        self.addCleanup(container.stop, 0)
        return container

    def await_health(self, *containers: Container) -> None:
        until("the health checks", lambda: all(it.execute(*self.image.health_check) for it in containers))

    def test_token_is_required(self) -> None:
        with self.assertRaisesRegex(CommandError, "openssl rand"):
            run(*CONFIG, env={"PATH": os.environ["PATH"]})

    def test_three_members_survive_a_lost_volume(self) -> None:
        services: dict[str, Json] = json.loads(run(*CONFIG, env={**os.environ, **TOKEN}))["services"]
        containers = {name: self.start(name, service) for name, service in services.items()}
        self.await_health(*containers.values())
        writer = Writer(lambda: list(self.addresses.values()))
        self.addCleanup(writer.stop)
        writer.start()
        writer.await_progress()

        containers["center-0"].stop(grace_seconds=0)
        shutil.rmtree(self.work / "center-0")
        containers["center-0"] = self.start("center-0", services["center-0"])
        self.await_health(*containers.values())
        writer.await_progress()
        self.assertEqual([writer.lost_at(address) for address in self.addresses.values()], [[], [], []])
        self.assertEqual(len(writer.cluster_ids), 1)
        members = json.loads(containers["center-0"].execute("placement-ctl", "--output=json", "member", "list"))
        self.assertEqual(sorted(member["alias"] for member in members["members"]), sorted(services))

    def test_bad_configuration_ends_a_member_before_it_waits(self) -> None:
        service = json.loads(run(*CONFIG, env={**os.environ, **TOKEN}))["services"]["center-1"]
        container = self.start("center-1", service | {"command": [*service["command"], "--raft-election-ms=1"]})
        self.assertEqual(until("its exit", container.exit_code), 2)
        self.assertIn("raft.election_ms", container.log())

    def test_default_command_serves_alone(self) -> None:
        service = {
            "hostname": "0123456789ab",
            "environment": {"PLACEMENT_CENTER_INSECURE_LISTEN": "true"},
            "volumes": [{"source": "data", "target": VOLUME}],
        }
        container = self.start("alone", service)
        self.await_health(container)
        container.execute("placement-ctl", "kv", "put", "color", "blue")
        self.assertEqual(container.execute("placement-ctl", "kv", "get", "color").strip(), "blue")
        with self.assertRaisesRegex(CommandError, "Read-only file system"):
            container.execute("touch", "/file")
        self.assertEqual(container.stop(grace_seconds=60), 0)
