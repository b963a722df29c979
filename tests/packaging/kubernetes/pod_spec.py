"""Turns a Pod object into what a container engine needs: command, environment and mounted directories."""

import base64
import os
import re
from pathlib import Path

from containers import Mount, Spec
from control_plane import ControlPlane
from support import Json


class PodSpec:
    """Supports what the chart uses, and fails on anything else."""

    def __init__(self, api: ControlPlane, pod: Json, directory: Path, claims: Path) -> None:
        self._api, self._pod, self._directory, self._claims = api, pod, directory, claims
        self._security: Json = pod["spec"]["securityContext"]
        [self.container] = pod["spec"]["containers"]

    def _get(self, path: str) -> Json:
        return self._api.request(f"namespaces/{self._pod['metadata']['namespace']}/{path}")

    def has_claims(self) -> bool:
        """Whether the pod can be scheduled."""
        claims = self._get("persistentvolumeclaims")["items"]
        usable = {claim["metadata"]["name"] for claim in claims if "deletionTimestamp" not in claim["metadata"]}
        sources = [volume.get("persistentVolumeClaim") for volume in self._pod["spec"]["volumes"]]
        return all(source["claimName"] in usable for source in sources if source)

    def resolve(self, container: Json, address: str) -> Spec:
        """Reads the objects that the pod refers to, as at each start of a container."""
        volumes = {volume["name"]: self._volume(volume) for volume in self._pod["spec"]["volumes"]}
        env = {entry["name"]: self._value(entry, address) for entry in container.get("env", [])}
        return Spec(
            hostname=self._pod["metadata"]["name"],
            command=[re.sub(r"\$\((\w+)\)", lambda name: env[name[1]], word) for word in container["command"]],
            user=self._security["runAsUser"],
            groups=[self._security["runAsGroup"], self._security["fsGroup"]],
            env=self._service_links() | env,
            has_init=self._pod["spec"].get("shareProcessNamespace", False),
            mounts=[
                Mount(volumes[mount["name"]], mount["mountPath"], mount.get("readOnly", False))
                for mount in container["volumeMounts"]
            ],
        )

    def _value(self, entry: Json, address: str) -> str:
        match entry:
            case {"value": value}:
                return str(value)
            case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}:
                return str(self._pod["metadata"]["name"])
            case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.namespace"}}}:
                return str(self._pod["metadata"]["namespace"])
            case {"valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}:
                return address
            case {"valueFrom": {"fieldRef": {"fieldPath": path}}} if path.startswith("metadata.labels"):
                return str(self._pod["metadata"]["labels"][path.split("'")[1]])
            case {"valueFrom": {"configMapKeyRef": {"name": name, "key": key}}}:
                return str(self._get(f"configmaps/{name}")["data"][key])
        raise NotImplementedError(entry)

    def _service_links(self) -> dict[str, str]:
        """Set even though the chart turns them off: they must do no harm in a manifest that does not."""
        env = {}
        for service in self._get("services")["items"]:
            prefix = service["metadata"]["name"].upper().replace("-", "_")
            address = service["spec"].get("clusterIP", "None")
            if address != "None":
                env[f"{prefix}_SERVICE_HOST"] = address
                for port in service["spec"]["ports"]:
                    url = f"tcp://{address}:{port['port']}"
                    env.setdefault(f"{prefix}_PORT", url)
                    env.setdefault(f"{prefix}_SERVICE_PORT", str(port["port"]))
                    env[f"{prefix}_SERVICE_PORT_{port['name'].upper()}"] = str(port["port"])
                    env[f"{prefix}_PORT_{port['port']}_TCP"] = url
        return env

    def _volume(self, volume: Json) -> Path:
        match volume:
            case {"persistentVolumeClaim": {"claimName": name}}:
                return self._claim(name)
            case {"secret": {"secretName": name, "defaultMode": mode}}:
                return self._files(volume["name"], self._contents({"secret": {"name": name}}), mode)
            case {"configMap": {"name": name, "defaultMode": mode}}:
                return self._files(volume["name"], self._contents({"configMap": {"name": name}}), mode)
            case {"emptyDir": _}:
                directory = self._files(volume["name"], {}, 0)
                directory.chmod(0o777)
                return directory
            case {"projected": {"sources": sources, "defaultMode": mode}}:
                files = {path: data for source in sources for path, data in self._contents(source).items()}
                return self._files(volume["name"], files, mode)
        raise NotImplementedError(volume)

    def _claim(self, name: str) -> Path:
        """Looks like a new ext4 volume after fsGroup has been applied."""
        path = self._claims / str(self._get(f"persistentvolumeclaims/{name}")["metadata"]["uid"])
        (path / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
        os.chown(path, 0, self._security["fsGroup"])
        path.chmod(0o2775)
        return path

    def _contents(self, source: Json) -> dict[str, bytes]:
        [(kind, reference)] = source.items()
        data = self._get(f"{kind.lower()}s/{reference['name']}")["data"]
        paths = {item["key"]: item["path"] for item in reference.get("items", [])} or {key: key for key in data}
        return {
            path: base64.b64decode(data[key]) if kind == "secret" else data[key].encode() for key, path in paths.items()
        }

    def _files(self, name: str, files: dict[str, bytes], mode: int) -> Path:
        """Links into ..data, owned by root, as the kubelet writes them."""
        directory = self._directory / name
        (directory / "..data").mkdir(parents=True, exist_ok=True)
        for file, content in files.items():
            path = directory / "..data" / file
            path.write_bytes(content)
            os.chown(path, 0, self._security["fsGroup"])
            path.chmod(mode)
            (directory / file).unlink(missing_ok=True)
            (directory / file).symlink_to(f"..data/{file}")
        return directory
