"""The guide "Run your broker in production", with its StatefulSet, beside a center that has TLS."""

import shutil
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from containers import Image, Network
from control_plane import ControlPlane
from kubelet import Kubelet, Pod
from release import Release
from support import PROGRAMS, ROOT, run, until
from tiny_load import Load

NAMESPACE = "brokers"
NAMES = [f"tiny-broker-{ordinal}" for ordinal in (1, 2, 3)]
SHARDS = 6
LOAD_SECONDS_MAX = 900
BELOW_MIN_ISR = "too few in-sync replicas"


def blocks(page: str, heading: str) -> list[str]:
    """The shell blocks below a heading of a guide."""
    text = (ROOT / f"docs/guides/{page}.md").read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    return [block.split("```")[0] for block in text.split("```sh\n")[1:]]


class BrokerGuide(unittest.TestCase):
    def setUp(self) -> None:
        work = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="chart-test-")))
        network = Network(work / "names")
        self.addCleanup(network.close)
        api = ControlPlane(work / "control-plane")
        self.addCleanup(api.close)
        image = Image(work / "image")
        shutil.copy(PROGRAMS / "examples/tiny_broker", image.root / "usr/local/bin")
        self.kubelet = Kubelet(api, image, network, work / "pods")
        self.addCleanup(self.kubelet.close)
        release = Release(self.kubelet, NAMESPACE)

        (work / "packaging").symlink_to(ROOT / "packaging")
        shutil.copy(ROOT / "example/deploy/tiny-broker.yaml", work)
        token = blocks("kubernetes", "Install")[0].splitlines()[0]
        certificates, center, *_ = blocks("kubernetes", "TLS")
        certificates = certificates.replace("domain=placement.", f"domain={NAMESPACE}.")
        (install,) = blocks("run-your-broker", "In Kubernetes")
        # The stand-in for the kubelet does not serve `kubectl exec`.
        run("bash", "-e", "-c", f"{token}\n{certificates}{center}", cwd=work)
        self.assertIn("access is restricted", until("the Service", lambda: release.ctl("access", "show")))
        functions = certificates.split("for ca in")[0]
        for line in install.splitlines():
            if line.startswith("ctl "):
                release.ctl(*line.split()[1:])
            else:
                run("bash", "-e", "-c", functions + line, cwd=work)

        self.threads = self.enterContext(ThreadPoolExecutor())
        self.load = Load(self.addresses, "orders", SHARDS)
        self.writing = self.threads.submit(self.load.write, LOAD_SECONDS_MAX)
        self.addCleanup(self.load.stop.set)
        self.await_writes()

    def pods(self) -> dict[str, Pod]:
        return {name: pod for name, pod in self.kubelet.pods(NAMESPACE).items() if name in NAMES}

    def addresses(self) -> list[str]:
        """Those that the Service has."""
        ready = [pod.interface for pod in self.pods().values() if pod.is_ready]
        return [f"{interface.address}:9301" for interface in ready if interface]

    def await_writes(self) -> None:
        """Waits for ten more records in each shard, or for one to be refused."""
        wanted = self.load.count() + 10 * SHARDS
        until("writes", lambda: self.load.count() >= wanted or BELOW_MIN_ISR in self.load.summary())

    def test_broker_upgrade_waits_for_one_that_is_slow_to_return(self) -> None:
        old = self.pods()
        # The update begins with the last pod, although the first has no Kubernetes node to return to yet.
        last = until("its container", lambda: old[NAMES[-1]].container)
        self.kubelet.unschedulable.add(NAMES[0])
        run("kubectl", "delete", "pod", NAMES[0])
        (upgrade,) = blocks("run-your-broker", "Upgrade in Kubernetes")
        upgrading = self.threads.submit(run, "bash", "-e", "-c", upgrade)
        self.addCleanup(self.kubelet.unschedulable.clear)
        until("its decision", lambda: last.exit_code() is not None or "not stopping while" in last.log())
        self.await_writes()
        self.assertNotIn(BELOW_MIN_ISR, self.load.summary())
        self.assertIn("(broker 1 is ", last.log())
        self.assertIsNone(last.exit_code())

        self.kubelet.unschedulable.clear()
        upgrading.result()
        self.assertEqual([pod.exit_codes for pod in old.values()], [[0], [0], [0]])
        images = [pod.object["spec"]["containers"][0]["image"] for pod in self.pods().values()]
        self.assertEqual(images, ["registry.example/tiny-broker:2"] * len(NAMES))
        self.await_writes()
        self.load.stop.set()
        self.writing.result()
        self.assertEqual(self.load.wrong_shards(), [])
        self.assertNotIn(BELOW_MIN_ISR, self.load.summary())
        print(f"\n{self.load.summary()}", file=sys.stderr)

        # This timeout is shorter than the limit of the safe stop.
        new = list(self.pods().values())
        run("kubectl", "delete", "statefulset", "tiny-broker", "--cascade=foreground", "--timeout=2m")
        self.assertEqual([pod.exit_codes for pod in new], [[0], [0], [0]])
