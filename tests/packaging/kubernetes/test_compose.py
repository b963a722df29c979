"""The Compose file's services, as Compose resolves them, and the image's default command."""

import http.client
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


def resolved_services(**env: str) -> dict[str, Json]:
    return dict(json.loads(run(*CONFIG, env={**os.environ, **TOKEN, **env}))["services"])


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
        command = self.image.entrypoint + service.get("command", self.image.command)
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
        services = resolved_services()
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

    def test_page_of_another_site_is_refused(self) -> None:
        service = resolved_services()["center-0"]
        service["environment"]["MEMBER_COUNT"] = "1"
        self.await_health(self.start("center-0", service))
        for agent, status in ("Mozilla/5.0", 403), ("curl/8", 200):
            connection = http.client.HTTPConnection(self.addresses["center-0"], 8971, timeout=30)
            self.addCleanup(connection.close)
            connection.request("GET", "/v1/kv?prefix=", headers={"Host": "rebound.example:8971", "User-Agent": agent})
            self.assertEqual(connection.getresponse().status, status, agent)

    def test_member_replaces_itself_without_a_login(self) -> None:
        services = resolved_services()
        first, _, last = containers = [self.start(name, service) for name, service in services.items()]
        self.await_health(*containers)
        password = f"{VOLUME}/password"
        first.execute("tee", password, stdin=b"a-password-for-tests-only")
        first.execute("placement-ctl", "user", "add", "root", f"--new-password-file={password}")
        first.execute("placement-ctl", "user", "grant", "root", "root")
        first.execute("placement-ctl", "access", "restrict", "--yes")

        last.stop(grace_seconds=0)
        shutil.rmtree(self.work / "center-2")
        last = self.start("center-2", services["center-2"])
        self.await_health(last)

    def test_directory_without_an_identity_is_not_taken_for_empty(self) -> None:
        service = resolved_services()["center-0"]
        service["environment"]["MEMBER_COUNT"] = "1"
        container = self.start("center-0", service)
        self.await_health(container)
        container.stop(grace_seconds=60)
        (self.work / "center-0/data/identity").unlink()

        container = self.start("center-0", service)
        until("its decision", lambda: "waiting: " in container.log() or "bootstrapping a" in container.log())
        self.assertIn("has no identity", container.log())
        self.assertTrue((self.work / "center-0/data/raft").exists())
        self.assertEqual(container.stop(grace_seconds=60), 0)

    def test_bad_configuration_ends_a_member_before_it_waits(self) -> None:
        service = resolved_services()["center-1"]
        container = self.start("center-1", service | {"command": [*service["command"], "--raft-election-ms=1"]})
        self.assertEqual(until("its exit", container.exit_code), 2)
        self.assertIn("raft.election_ms", container.log())

    def test_bad_variables_are_named(self) -> None:
        service = resolved_services()["center-1"]
        for variable in ["MEMBER_NAME", "MEMBER_COUNT", "MEMBER_BOOTSTRAP", "MEMBER_GUARD"]:
            container = self.start("center-1", service | {"environment": service["environment"] | {variable: "x-10"}})
            self.assertEqual(until("its exit", container.exit_code), 2)
            self.assertIn(variable, container.log())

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

    def start_alone(self, *command: str) -> Container:
        volumes = [{"source": "data", "target": VOLUME}, {"source": "backups", "target": "/backups"}]
        container = self.start(
            "alone", {"hostname": "alone", "environment": {}, "volumes": volumes, "command": [*command]}
        )
        until("its start or exit", lambda: container.exit_code() or container.execute(*self.image.health_check))
        self.assertIsNone(container.exit_code(), container.log())
        return container

    def test_flags_work_with_and_without_the_command(self) -> None:
        for command in [["placement-center"], []]:
            self.assertEqual(self.start_alone(*command, "--insecure-listen=true").stop(grace_seconds=60), 0)

    def test_rotation_spares_the_backups_of_another_cluster(self) -> None:
        def back_up(container: Container) -> str:
            # Fails while the name of this second is taken.
            until("a backup", lambda: container.execute("placement-backup", "/backups", "center", "2"))
            return max((self.work / "backups").glob("*.snap")).name

        kept = []
        for cluster in ["real", "empty"]:
            container = self.start_alone("placement-center", "--insecure-listen=true", f"--cluster-name={cluster}")
            (self.work / "backups/center-20000101T000000Z.snap").write_text("unreadable")
            kept += [back_up(container) for _ in range(3)][1:]
            container.stop(grace_seconds=0)
            shutil.rmtree(self.work / "data")
        found = sorted(path.name for path in (self.work / "backups").glob("*.snap"))
        self.assertEqual(found, ["center-20000101T000000Z.snap", *kept])

    def test_backup_is_restored(self) -> None:
        source = self.start_alone("placement-center", "--insecure-listen=true")
        source.execute("placement-ctl", "kv", "put", "color", "blue")
        source.execute("placement-ctl", "snapshot", "save", "/backups/one.snap")
        services = resolved_services(MEMBER_BOOTSTRAP="false")
        first, _, last = containers = [self.start(name, service) for name, service in services.items()]
        until("its decision", lambda: "bootstrapping" in first.log())
        first.execute("placement-member", "restore", stdin=(self.work / "backups/one.snap").read_bytes())
        self.await_health(*containers)
        self.assertEqual(last.execute("placement-ctl", "kv", "get", "color").strip(), "blue")
