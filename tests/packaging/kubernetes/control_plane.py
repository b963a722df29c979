"""A real kube-apiserver and kube-controller-manager on loopback. They store their objects in a placement-center."""

import json
import os
import ssl
import subprocess
import urllib.request
from pathlib import Path

from support import PROGRAMS, Json, run, until

SERVER = "https://127.0.0.1:6443"
TOKEN = "a-token-for-tests-only"
CONTROLLERS = "statefulset,job,serviceaccount,garbagecollector,pvc-protection,disruption,ttl-after-finished"


class ControlPlane:
    """Also points kubectl and helm at itself."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._processes: list[subprocess.Popen[bytes]] = []
        directory.mkdir()
        authority = directory / "serving/apiserver.crt"
        self._write_kubeconfig(authority)
        (directory / "tokens").write_text(f"{TOKEN},admin,1,system:masters")
        run("openssl", "genrsa", "-out", directory / "accounts.key", "2048")
        self._start(PROGRAMS / "placement-center")
        self._start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:8871",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--cert-dir=serving",
            "--token-auth-file=tokens",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.96.0.0/24",
            f"--service-account-issuer={SERVER}",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
        )
        until("kube-apiserver", lambda: authority.exists() and run("kubectl", "get", "--raw", "/readyz"))
        self._start(
            "kube-controller-manager",
            f"--kubeconfig={os.environ['KUBECONFIG']}",
            f"--controllers={CONTROLLERS}",
            "--leader-elect=false",
            "--secure-port=0",
        )
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=authority))
        self._opener = urllib.request.build_opener(https, urllib.request.ProxyHandler({}))

    def _write_kubeconfig(self, authority: Path) -> None:
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": str(authority)}}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        path = self._directory / "kubeconfig"
        path.touch(0o600)
        path.write_text(json.dumps(config))
        os.environ.update(KUBECONFIG=str(path), HOME=str(self._directory))

    def _start(self, program: str | Path, *flags: str) -> None:
        with (self._directory / f"{Path(program).name}.log").open("wb") as log:
            self._processes.append(subprocess.Popen([program, *flags], cwd=self._directory, stdout=log, stderr=log))

    def request(self, path: str, method: str = "GET", body: Json | None = None) -> Json:
        """Calls the core API. A PATCH is a merge patch."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{SERVER}/api/v1/{path}", data, headers, method=method)
        with self._opener.open(request, timeout=60) as response:
            result: Json = json.load(response)
            return result

    def close(self) -> None:
        for process in reversed(self._processes):
            process.kill()
            process.wait()
