"""Stands in for the scheduler, the kubelet and the cluster's DNS: runs the API server's pods and reports on them."""

import http.client
import threading
import time
import urllib.error
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from containers import Container, Image, Interface, Network
from control_plane import ControlPlane
from pod_spec import PodSpec
from support import POLL_SECONDS, Json

RESTART_DELAY_SECONDS = 2


class Probe:
    """An HTTP probe with its period and threshold."""

    def __init__(self, container: Json, kind: str, address: str) -> None:
        self._spec: Json = container[kind]
        self._address = address
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        self._port = ports[self._spec["httpGet"]["port"]]
        self._due = 0.0
        self._failures = 0
        self._has_passed = False

    def poll(self) -> bool:
        """Runs the probe if it is due. True from a success until the threshold of failures."""
        if time.monotonic() >= self._due:
            self._due = time.monotonic() + self._spec["periodSeconds"]
            self._failures = 0 if self._passes() else self._failures + 1
            self._has_passed |= self._failures == 0
        return self._has_passed and not self.has_failed()

    def has_failed(self) -> bool:
        return bool(self._failures >= self._spec["failureThreshold"])

    def _passes(self) -> bool:
        connection = http.client.HTTPConnection(self._address, self._port, timeout=self._spec["timeoutSeconds"])
        try:
            connection.request("GET", self._spec["httpGet"]["path"])
            return 200 <= connection.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()


class Pod:
    """One pod from its scheduling to its deletion."""

    def __init__(self, kubelet: "Kubelet", pod: Json) -> None:
        self._kubelet = kubelet
        self.object = pod
        self.name: str = pod["metadata"]["name"]
        self.namespace: str = pod["metadata"]["namespace"]
        self._uid: str = pod["metadata"]["uid"]
        self._directory = kubelet.directory / f"{self.name}-{self._uid}"
        self._spec = PodSpec(kubelet.api, pod, self._directory, kubelet.directory / "claims")
        self.interface: Interface | None = None
        self.container: Container | None = None
        self.is_ready = False
        self.is_deleted = threading.Event()
        # Of the container's runs so far.
        self.exit_codes: list[int] = []

    def run(self) -> None:
        while self.name in self._kubelet.unschedulable or not self._spec.has_claims():
            if self.is_deleted.wait(POLL_SECONDS):
                return
        # The uid keeps this from binding the next pod of the same name.
        self._call("/binding", "POST", {"metadata": {"name": self.name, "uid": self._uid}, "target": {"name": "node"}})
        self._directory.mkdir()
        self.interface = interface = Interface()
        while not self.is_deleted.is_set():
            self.exit_codes.append(self._run_container(interface))
            if self.object["spec"]["restartPolicy"] == "Never":
                break
            self._report("Running", is_ready=False)
            self.is_deleted.wait(0 if self.is_deleted.is_set() else RESTART_DELAY_SECONDS)
        self.interface = None
        interface.close()
        self._report("Succeeded" if self.exit_codes[-1:] == [0] else "Failed", is_ready=False)
        self.is_deleted.wait()
        self._call("", "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": self._uid}})

    def _run_container(self, interface: Interface) -> int:
        kubelet, spec = self._kubelet, self._spec.container
        container = Container(kubelet.image, kubelet.network, interface, self._spec.resolve(), self._directory / "log")
        self.container = container
        self._report("Running", is_ready=False)
        kinds = [kind for kind in ["startupProbe", "livenessProbe", "readinessProbe"] if kind in spec]
        probes = [Probe(spec, kind, interface.address) for kind in kinds]
        is_alive = self._prober(*probes) if probes else lambda: True
        while container.exit_code() is None and is_alive() and not self.is_deleted.wait(POLL_SECONDS):
            pass
        self.is_ready = False
        return container.stop(self.object["spec"]["terminationGracePeriodSeconds"])

    def _prober(self, startup: Probe, liveness: Probe, readiness: Probe) -> Callable[[], bool]:
        """A function that runs the probes that are due, and returns false if the container must be restarted."""
        has_started = False

        def is_alive() -> bool:
            nonlocal has_started
            has_started = has_started or startup.poll()
            if has_started:
                liveness.poll()
                if readiness.poll() != self.is_ready:
                    self._report("Running", is_ready=not self.is_ready)
            return not startup.has_failed() and not liveness.has_failed()

        return is_alive

    def _report(self, phase: str, *, is_ready: bool) -> None:
        self.is_ready = is_ready
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        condition = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
        status = {"phase": phase, "conditions": [condition]}
        self._call("/status", "PATCH", {"metadata": {"uid": self._uid}, "status": status})

    def _call(self, subresource: str, method: str, body: Json) -> None:
        try:
            self._kubelet.api.request(f"namespaces/{self.namespace}/pods/{self.name}{subresource}", method, body)
        except urllib.error.HTTPError:
            # The object may be gone, or belong to the next pod of this name.
            if not self.is_deleted.wait(10):
                raise


class Kubelet:
    """Runs every pod in a thread of its own."""

    def __init__(self, api: ControlPlane, image: Image, network: Network, directory: Path) -> None:
        self.api, self.image, self.network, self.directory = api, image, network, directory
        directory.mkdir()
        # Names of pods that stay pending.
        self.unschedulable: set[str] = set()
        self._pods: dict[str, Pod] = {}
        self._stop = threading.Event()
        self._threads = ThreadPoolExecutor(64)
        self._tasks: list[Future[None]] = [self._threads.submit(self._follow)]

    def pods(self, namespace: str) -> dict[str, Pod]:
        """The pods that have an address and are not being deleted, by name."""
        for task in self._tasks:
            if task.done() and (error := task.exception()):
                raise RuntimeError("the kubelet failed") from error
        running = [pod for pod in list(self._pods.values()) if pod.interface and not pod.is_deleted.is_set()]
        return {pod.name: pod for pod in running if pod.namespace == namespace}

    def _follow(self) -> None:
        while not self._stop.wait(POLL_SECONDS):
            listed = {pod["metadata"]["uid"]: pod for pod in self.api.request("pods")["items"]}
            for uid in listed.keys() - self._pods.keys():
                self._pods[uid] = Pod(self, listed[uid])
                self._tasks.append(self._threads.submit(self._pods[uid].run))
            for uid, pod in self._pods.items():
                if uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]:
                    pod.is_deleted.set()
            services = self.api.request("services")["items"]
            self.network.publish({name: at for service in services for name, at in self._records(service).items()})

    def _records(self, service: Json) -> dict[str, str]:
        """A Service's name leads straight to one of its pods. A headless one also gives each pod a name."""
        spec, namespace = service["spec"], service["metadata"]["namespace"]
        domain = f"{service['metadata']['name']}.{namespace}.svc.cluster.local"
        records = {}
        for pod in self._pods.values():
            labels = pod.object["metadata"]["labels"]
            is_selected = pod.namespace == namespace and spec.get("selector", {}).items() <= labels.items()
            interface = pod.interface
            if is_selected and interface and (pod.is_ready or spec.get("publishNotReadyAddresses")):
                records[domain] = interface.address
                if spec["clusterIP"] == "None" and pod.object["spec"].get("subdomain") == service["metadata"]["name"]:
                    records[f"{pod.object['spec']['hostname']}.{domain}"] = interface.address
        return records

    def close(self) -> None:
        self._stop.set()
        try:
            self._tasks[0].result()
        finally:
            for pod in self._pods.values():
                pod.is_deleted.set()
            self._threads.shutdown()
