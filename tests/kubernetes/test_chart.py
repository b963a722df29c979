"""The chart under Kubernetes' own API server and controllers, through the procedures of docs/kubernetes.md."""

import configparser
import json
import re
import shutil
import ssl
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path

from containers import Image, Network
from control_plane import ControlPlane
from kubelet import Kubelet
from release import CHART, NAME, Release, pod_name
from support import DEADLINE_SECONDS, ROOT, CommandError, run, until
from writer import Writer

PLAIN = "--set=tokenSecret=placement-center-token,insecureListen=true"
BOOTSTRAPPING = "bootstrapping a cluster"
BACKUP_CLAIM = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "backups"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}

work: Path
kubelet: Kubelet


def setUpModule() -> None:
    global work, kubelet
    work = Path(tempfile.mkdtemp(prefix="chart-test-"))
    unittest.addModuleCleanup(shutil.rmtree, work)
    network = Network(work / "names")
    unittest.addModuleCleanup(network.close)
    api = ControlPlane(work / "control-plane")
    unittest.addModuleCleanup(api.close)
    kubelet = Kubelet(api, Image(work / "image"), network, work / "pods")
    unittest.addModuleCleanup(kubelet.close)


def documented(heading: str) -> str:
    """The first shell block below a heading of docs/kubernetes.md."""
    section = (ROOT / "docs/kubernetes.md").read_text().split(f"# {heading}\n")[1]
    return section.split("```sh\n")[1].split("```")[0]


def print_logs() -> None:
    for log in sorted(kubelet.directory.glob("*/log"), key=lambda log: log.stat().st_mtime)[-6:]:
        print(f"--- {log.parent.name}", *log.read_text().splitlines()[-25:], sep="\n", file=sys.stderr)


class Rendering(unittest.TestCase):
    def test_versions_are_the_products(self) -> None:
        product = configparser.ConfigParser()
        product.read(ROOT / "version.ini")
        version = product["product"]["version"]
        self.assertIn(f"version: {version}\nappVersion: {version}\n", (CHART / "Chart.yaml").read_text())
        self.assertIn(f"image: placement-center:{version}\n", (ROOT / "packaging/compose.yaml").read_text())

    def test_api_server_accepts_every_option(self) -> None:
        Release(kubelet, "options")
        run("kubectl", "label", "namespace", "options", "pod-security.kubernetes.io/warn=restricted")
        run("kubectl", "create", "--filename", Path(__file__).with_name("service_monitor_crd.yaml"))
        run("kubectl", "wait", "--for=condition=Established", "crd/servicemonitors.monitoring.coreos.com")
        values = f"--values={Path(__file__).with_name('every_option.yaml')}"
        run("helm", "lint", "--strict", CHART, values)
        manifest = run("helm", "template", "a" * 53, CHART, values)
        check = ["--dry-run=server", "--validate=strict", "--warnings-as-errors", "--output=name"]
        created = run("kubectl", "create", *check, "--filename=-", stdin=manifest.encode())
        kinds = sorted(re.split(r"[./]", line)[0] for line in created.splitlines())
        expected = "configmap cronjob job poddisruptionbudget service service servicemonitor statefulset"
        self.assertEqual(kinds, expected.split())
        self.assertIn('"--raft-snapshot-bytes-per-second=100000000"', manifest)
        self.assertIn('"--allowed-origins=https://a.example,https://b.example"', manifest)

    def test_bad_values_are_explained(self) -> None:
        for values, message in {
            "tokenSecret=": "tokenSecret is required",
            "insecureListen=false": "anyone who reaches a pod could connect",
            "tls.serverSecret=server": "admin.tlsSecret is required",
            "admin.user=root": "must be set together",
            "config.node_id=1": "config.node_id cannot be set",
            "replicas=4": "replicas",
            "replica=3": "replica",
        }.items():
            with self.subTest(values), self.assertRaisesRegex(CommandError, f"(?s)Error: .*{message}"):
                run("helm", "template", NAME, CHART, PLAIN, f"--set={values}")


class Trial(unittest.TestCase):
    def test_one_member_with_a_password_grows_but_does_not_shrink(self) -> None:
        release = Release(kubelet, "trial")
        self.addCleanup(run, "helm", "uninstall", NAME)
        run("bash", "-e", "-c", documented("Install").replace("--wait", "--wait --set replicas=1"), cwd=ROOT)
        release.await_members(1)
        release.ctl("kv", "put", "color", "blue")
        release.ctl("user", "add", "root", "--new-password-file=/etc/placement-secrets/token/token")
        release.ctl("user", "grant", "root", "root")
        password = release.container(0).execute("cat", "/etc/placement-secrets/token/token")
        run("kubectl", "create", "secret", "generic", "root", f"--from-literal=password={password}")
        release.upgrade("admin.user=root", "admin.passwordSecret=root")
        release.await_members(1)
        release.ctl("access", "restrict", "--yes")
        release.upgrade("replicas=3")
        before = release.await_members(3)

        release.lose_volumes(0)
        self.assertNotEqual(release.await_members(3)[pod_name(0)], before[pod_name(0)])
        self.assertEqual(release.ctl("kv", "get", "color").strip(), "blue")
        with self.assertRaisesRegex(CommandError, "replicas cannot go down to 1"):
            release.upgrade("replicas=1")


class LifeCycle(unittest.TestCase):
    """With certificates on all ports and authentication enabled. Each step starts where the previous one ended."""

    def test_no_acknowledged_write_is_lost(self) -> None:
        self.release = Release(kubelet, "placement")
        self.addCleanup(run, "helm", "uninstall", NAME)
        steps: list[Callable[[], None]] = [
            self.bootstrap,
            self.rolling_restart,
            self.all_pods_restart_at_once,
            self.scale_up,
            self.scale_down,
            self.scale_up_onto_old_volumes,
            self.scale_down,
            self.lose_one_volume,
            self.lose_first_volume_while_cut_off,
            self.lose_two_volumes,
            self.restore_after_losing_all_volumes,
        ]
        for step in steps:
            start = time.monotonic()
            try:
                step()
                self.verify()
            except Exception:
                print_logs()
                raise
            seconds, writes = time.monotonic() - start, len(self.writer.acknowledged)
            print(f"\n{step.__name__}: {seconds:.0f} s, {writes} writes verified", end=" ", file=sys.stderr)

    def verify(self) -> None:
        """The pods are one cluster that takes writes, and each has every acknowledged write."""
        self.ids = self.release.await_members(self.replicas)
        self.writer.await_progress()
        self.assert_nothing_lost()
        self.assertEqual(len(self.writer.cluster_ids), 1)
        for pod in self.release.pods().values():
            self.assertEqual(pod.exit_codes, [], f"the container of {pod.name} was restarted")

    def assert_nothing_lost(self) -> None:
        for address in self.release.addresses():
            self.assertEqual(self.writer.lost_at(address), [], address)

    def assert_waits(self, ordinal: int, *undecided: int) -> None:
        names = " ".join(map(pod_name, undecided))
        waiting = f"waiting: no member serves, and these may have data: {names}\n"
        self.release.await_log(ordinal, f"{waiting}|{BOOTSTRAPPING}")
        self.assertNotIn(BOOTSTRAPPING, self.release.container(ordinal).log())

    def assert_replaced(self, *ordinals: int) -> None:
        ids = self.release.await_members(self.replicas)
        changed = sorted(name for name in ids if ids[name] != self.ids.get(name))
        self.assertEqual(changed, [pod_name(ordinal) for ordinal in ordinals])

    def bootstrap(self) -> None:
        certificates = work / "certificates"
        certificates.mkdir()
        run("bash", "-e", "-c", documented("TLS"), cwd=certificates)
        run("bash", "-e", "-c", documented("Install").splitlines()[0])
        run("kubectl", "create", "--filename=-", stdin=json.dumps(BACKUP_CLAIM).encode())
        kubelet.unschedulable.add(pod_name(2))
        secrets = "tokenSecret={0}-token,tls.serverSecret={0}-server,tls.peerSecret={0}-peer,admin.tlsSecret={0}-admin"
        run("helm", "install", NAME, CHART, f"--set={secrets.format(NAME)},backup.claimName=backups,backup.keep=2")
        self.assert_waits(0, 2)
        kubelet.unschedulable.clear()
        self.replicas = 3
        self.release.await_members(3)
        self.release.ctl("user", "add", "root", "--no-password")
        self.release.ctl("user", "grant", "root", "root")
        self.release.ctl("access", "restrict", "--yes")
        budget = [
            "kubectl",
            "get",
            "pdb",
            NAME,
            "--output=jsonpath={.status.expectedPods} {.status.disruptionsAllowed}",
        ]
        until("a budget of one disruption among three pods", lambda: run(*budget) == "3 1")

        tls = ssl.create_default_context(cafile=certificates / "client-ca.crt")
        tls.load_cert_chain(certificates / "admin.crt", certificates / "admin.key")
        # The writer connects to addresses; placement-ctl in the pods checks the names.
        tls.check_hostname = False
        self.writer = Writer(self.release.addresses, tls)
        self.addCleanup(self.writer.stop)
        self.writer.start()

    def rolling_restart(self) -> None:
        pods, addresses = self.release.pods(), self.release.addresses()
        self.release.upgrade("config.raft.election_ms=1500")
        self.assert_replaced()
        self.assertFalse(set(addresses) & set(self.release.addresses()))
        self.assertEqual([pod.exit_codes for pod in pods.values()], [[0]] * 3, "SIGTERM must stop a member cleanly")
        self.assertIn("election_ms = 1500", self.release.container(0).log())

    def all_pods_restart_at_once(self) -> None:
        self.release.delete_pods(0, 1, 2)
        self.assert_replaced()

    def scale(self, replicas: int) -> None:
        staying = {name: pod for name, pod in self.release.pods().items() if name < pod_name(3)}
        self.replicas = replicas
        self.release.upgrade(f"replicas={replicas}")
        self.assertLessEqual(staying.items(), self.release.pods().items(), "scaling must restart no pod")

    def scale_up(self) -> None:
        self.scale(5)
        self.assert_replaced(3, 4)

    def scale_down(self) -> None:
        self.scale(3)
        self.assert_replaced()

    def scale_up_onto_old_volumes(self) -> None:
        self.scale_up()
        for ordinal in [3, 4]:
            self.assertIn("moving the rejected data directory", self.release.container(ordinal).log())

    def lose_one_volume(self) -> None:
        self.release.lose_volumes(1)
        self.assert_replaced(1)

    def lose_first_volume_while_cut_off(self) -> None:
        others = [self.release.pods()[pod_name(ordinal)].interface for ordinal in [1, 2]]
        for interface in filter(None, others):
            interface.set_connected(False)
        self.release.lose_volumes(0)
        self.assert_waits(0, 1, 2)
        for interface in filter(None, others):
            interface.set_connected(True)
        self.assert_replaced(0)

    def lose_two_volumes(self) -> None:
        """The two empty pods are a majority, and at first the third has not even a name."""
        # A write that only the lost members had cannot be recovered, so let the survivor catch up.
        self.writer.stop()
        self.assert_nothing_lost()
        kubelet.unschedulable.add(pod_name(2))
        self.release.delete_pods(2)
        self.release.lose_volumes(0, 1)
        self.writer.start()
        self.assert_waits(0, 2)
        kubelet.unschedulable.clear()
        self.release.await_log(2, "waiting for a leader")
        self.assert_waits(0, 2)
        self.assert_waits(1, 2)

        self.release.container(2).execute("touch", "/var/lib/placement-center/force-new-cluster")
        self.release.delete_pods(2)
        self.assert_replaced(0, 1)

    def restore_after_losing_all_volumes(self) -> None:
        self.writer.stop()
        for job in ["first", "second", "third"]:
            run("kubectl", "create", "job", job, f"--from=cronjob/{NAME}-backup")
            run("kubectl", "wait", "--for=condition=Complete", f"job/{job}", f"--timeout={DEADLINE_SECONDS}s")
        backups = sorted(kubelet.directory.glob("claims/*/*.snap"))
        self.assertEqual(len(backups), 2, "backup.keep")
        backup = backups[-1].read_bytes()

        *preparation, _ = documented("Back up and restore").splitlines()
        run("bash", "-e", "-c", "\n".join(preparation), cwd=ROOT)
        self.release.await_log(1, "every volume is empty, and bootstrapping is turned off")
        self.release.await_log(0, "every volume is empty, and bootstrapping is turned off")
        with self.assertRaisesRegex(CommandError, "backup"):
            self.release.container(0).execute("placement-member", "restore", stdin=backup[:-100])
        self.release.container(0).execute("placement-member", "restore", stdin=backup)
        self.assert_replaced(0, 1, 2)
        with self.assertRaisesRegex(CommandError, "a restore needs an empty volume"):
            self.release.container(0).execute("placement-member", "restore", stdin=backup)
        # A restored cluster has a new id.
        self.writer.cluster_ids.clear()
        self.writer.start()
