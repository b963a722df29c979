"""One installation of the chart, in a Kubernetes namespace of its own, driven with helm and kubectl."""

import json
import re

from containers import Container
from kubelet import Kubelet, Pod
from support import DEADLINE_SECONDS, ROOT, Json, run, until

NAME = "placement-center"
CHART = ROOT / "packaging/chart"


def pod_name(ordinal: int) -> str:
    return f"{NAME}-{ordinal}"


class Release:
    """The namespace admits only pods that meet the `restricted` Pod Security Standard."""

    def __init__(self, kubelet: Kubelet, namespace: str) -> None:
        self._kubelet, self.namespace = kubelet, namespace
        run("kubectl", "create", "namespace", namespace)
        run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
        run("kubectl", "config", "set-context", "--current", f"--namespace={namespace}")

    def upgrade(self, *values: str) -> None:
        """Also runs the hooks, and waits until every pod is up to date and ready."""
        settings = [f"--set={value}" for value in values]
        run("helm", "upgrade", NAME, CHART, "--reuse-values", f"--timeout={DEADLINE_SECONDS}s", *settings)
        self.await_rollout()

    def await_rollout(self) -> None:
        run("kubectl", "rollout", "status", f"statefulset/{NAME}", f"--timeout={DEADLINE_SECONDS}s")

    def pods(self) -> dict[str, Pod]:
        """The members' pods."""
        pods = self._kubelet.pods(self.namespace).items()
        return {name: pod for name, pod in pods if name.removeprefix(f"{NAME}-").isdigit()}

    def addresses(self) -> list[str]:
        """Of all pods, ready or not: a second cluster must not be able to hide."""
        return [interface.address for pod in self.pods().values() if (interface := pod.interface)]

    def container(self, ordinal: int) -> Container:
        name = pod_name(ordinal)
        return until(f"the container of {name}", lambda: pod.container if (pod := self.pods().get(name)) else None)

    def other_container(self, prefix: str) -> Container:
        """Of a pod that is no member, by the start of its name."""

        def find() -> Container | None:
            pods = self._kubelet.pods(self.namespace)
            return next((pod.container for name, pod in pods.items() if name.startswith(prefix)), None)

        return until(f"the container of {prefix}", find)

    def ctl(self, *arguments: str, stdin: bytes = b"") -> str:
        return self.container(0).execute("placement-ctl", *arguments, stdin=stdin)

    def await_log(self, ordinal: int, pattern: str) -> None:
        until(f"{pattern!r} from {pod_name(ordinal)}", lambda: re.search(pattern, self.container(ordinal).log()))

    def await_members(self, count: int) -> dict[str, int]:
        """Waits until exactly `count` pods are ready and exactly they are the voters. Returns their ids by name."""
        names = [pod_name(ordinal) for ordinal in range(count)]

        def members() -> dict[str, int] | None:
            pods = self.pods()
            if sorted(pods) != names or not all(pod.is_ready for pod in pods.values()):
                return None
            listed: list[Json] = json.loads(self.ctl("--output=json", "member", "list"))["members"]
            are_voters = all(member["role"] != "learner" for member in listed)
            is_complete = are_voters and sorted(member["alias"] for member in listed) == names
            return {member["alias"]: member["id"] for member in listed} if is_complete else None

        return until(f"{count} ready voters", members)

    def delete_pods(self, *ordinals: int) -> None:
        """Waits by UID, because the StatefulSet reuses the names at once."""
        names = [pod_name(ordinal) for ordinal in ordinals]

        def uids() -> set[str]:
            columns = "--output=custom-columns=UID:.metadata.uid"
            return set(run("kubectl", "get", "pod", *names, "--ignore-not-found", "--no-headers", columns).split())

        old = uids()
        run("kubectl", "delete", "pod", *names, "--wait=false")
        until(f"the end of {names}", lambda: not old & uids())

    def lose_volumes(self, *ordinals: int) -> None:
        """Kills the members, and has their pods recreated with new volumes."""
        for ordinal in ordinals:
            self.container(ordinal).stop(grace_seconds=0)
        names = [pod_name(ordinal) for ordinal in ordinals]
        run("kubectl", "delete", *(f"pvc/data-{name}" for name in names), *(f"pod/{name}" for name in names))
