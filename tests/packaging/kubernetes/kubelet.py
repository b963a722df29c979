"""Stands in for the scheduler, the kubelet and the cluster's DNS: runs the API server's pods and reports on them."""

import http.client
import os
import threading
import time
import urllib.error
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from containers import Container, Image, Interface, Network
from control_plane import ControlPlane
from pod_spec import PodSpec
from support import POLL_SECONDS, Json, until

RESTART_DELAY_SECONDS = 2
# CoreDNS caches for 5 s by default, and many clusters for 30.
DNS_CACHE_SECONDS = int(os.environ.get("DNS_CACHE_SECONDS", "5"))


class DnsCache:
    """The worst case of a cache: each record, and each absence of one, was looked up just before it changed."""

    def __init__(self) -> None:
        self._pending: deque[tuple[float, dict[str, str]]] = deque()
        self._served: dict[str, str] = {}

    def serve(self, current: dict[str, str]) -> dict[str, str]:
        now = time.monotonic()
        self._pending.append((now + DNS_CACHE_SECONDS, current))
        while self._pending and self._pending[0][0] <= now:
            _, self._served = self._pending.popleft()
        return self._served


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
        for spec in self.object["spec"].get("initContainers", []):
            self._run_to_completion(spec, interface)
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

    def _start(self, spec: Json, interface: Interface) -> Container:
        kubelet = self._kubelet
        image = kubelet.other_images.get(spec["image"], kubelet.image)
        resolved = self._spec.resolve(spec, interface.address)
        return Container(image, kubelet.network, interface, resolved, self._directory / "log")

    def _run_to_completion(self, spec: Json, interface: Interface) -> None:
        container = self._start(spec, interface)
        until(f"the success of {spec['name']}", lambda: container.exit_code() == 0)

    def _run_container(self, interface: Interface) -> int:
        spec = self._spec.container
        self.container = container = self._start(spec, interface)
        self._report("Running", is_ready="readinessProbe" not in spec)
        kinds = ["startupProbe", "livenessProbe", "readinessProbe"]
        is_alive = self._prober(*(Probe(spec, kind, interface.address) if kind in spec else None for kind in kinds))
        while container.exit_code() is None and is_alive() and not self.is_deleted.wait(POLL_SECONDS):
            pass
        self.is_ready = False
        return container.stop(self.object["spec"]["terminationGracePeriodSeconds"])

    def _prober(self, startup: Probe | None, liveness: Probe | None, readiness: Probe | None) -> Callable[[], bool]:
        """A function that runs the probes that are due, and returns false if the container must be restarted."""
        has_started = False

        def is_alive() -> bool:
            nonlocal has_started
            has_started = has_started or not startup or startup.poll()
            if has_started:
                if liveness:
                    liveness.poll()
                if readiness and readiness.poll() != self.is_ready:
                    self._report("Running", is_ready=not self.is_ready)
            return not any(probe.has_failed() for probe in [startup, liveness] if probe)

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
        # Any image whose name is not in here is the current one.
        self.other_images: dict[str, Image] = {}
        # Names of pods that stay pending.
        self.unschedulable: set[str] = set()
        self._pods: dict[str, Pod] = {}
        self.is_dns_down = False
        self._dns = DnsCache()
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
            self._publish_names()

    def _publish_names(self) -> None:
        """Only Services without a cluster IP show the cache: in a real cluster, that address is constant."""
        headless: dict[str, str] = {}
        proxied: dict[str, str] = {}
        for service in self.api.request("services")["items"]:
            has_address = service["spec"].get("clusterIP", "None") != "None"
            (proxied if has_address else headless).update(self._records(service))
        self.network.publish({} if self.is_dns_down else proxied | self._dns.serve(headless))

    def _records(self, service: Json) -> dict[str, str]:
        """A Service's name leads straight to one of its pods. A headless one also gives each pod a name."""
        spec, namespace = service["spec"], service["metadata"]["namespace"]
        domain = f"{service['metadata']['name']}.{namespace}.svc.cluster.local"
        if "selector" not in spec:
            return {domain: spec.get("externalName", "127.0.0.1")}
        records = {}
        for pod in self._pods.values():
            labels = pod.object["metadata"]["labels"]
            is_selected = pod.namespace == namespace and spec["selector"].items() <= labels.items()
            interface = pod.interface
            if is_selected and interface and (pod.is_ready or spec.get("publishNotReadyAddresses")):
                # The short name stands in for the search path.
                records[domain] = records[service["metadata"]["name"]] = interface.address
                if spec["clusterIP"] == "None" and pod.object["spec"].get("subdomain") == service["metadata"]["name"]:
                    for suffix in [domain, service["metadata"]["name"]]:
                        records[f"{pod.object['spec']['hostname']}.{suffix}"] = interface.address
        return records

    def close(self) -> None:
        self._stop.set()
        try:
            self._tasks[0].result()
        finally:
            for pod in self._pods.values():
                pod.is_deleted.set()
                if pod.container:
                    pod.container.stop(grace_seconds=0)
            self._threads.shutdown()
