"""A client that writes all the time and remembers what was acknowledged."""

import base64
import http.client
import itertools
import json
import ssl
import threading
from collections.abc import Callable

from support import Json, until

GRPC_PORT = 8871
PAUSE_SECONDS = 0.05


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Writer:
    """Puts one new key after another through the JSON gateway, at each of `addresses()` in turn."""

    def __init__(self, addresses: Callable[[], list[str]], tls: ssl.SSLContext | None = None) -> None:
        self._addresses, self._tls = addresses, tls
        self._numbers = itertools.count()
        self._stop = threading.Event()
        self._thread: threading.Thread | None = None
        # The revision of each acknowledged key.
        self.acknowledged: dict[str, str] = {}
        # The clusters that acknowledged them.
        self.cluster_ids: set[str] = set()

    def start(self) -> None:
        self._stop.clear()
        self._thread = threading.Thread(target=self._write)
        self._thread.start()

    def stop(self) -> None:
        self._stop.set()
        if self._thread:
            self._thread.join()

    def await_progress(self) -> None:
        count = len(self.acknowledged)
        until("20 more acknowledged writes", lambda: len(self.acknowledged) >= count + 20)

    def lost_at(self, address: str) -> list[str]:
        """The acknowledged keys that a member lacks, or has with another value or revision."""
        expected = dict(self.acknowledged)
        everything = {"key": _encode("w/"), "range_end": _encode("w0")}
        response = until(f"a read at {address}", lambda: self._call(address, "range", everything))
        found = {
            entry["key"]: entry["mod_revision"] for entry in response.get("kvs", []) if entry["value"] == entry["key"]
        }
        return [key for key, revision in expected.items() if found.get(_encode(key)) != revision]

    def _write(self) -> None:
        while not self._stop.wait(PAUSE_SECONDS):
            number, addresses = next(self._numbers), self._addresses()
            key = f"w/{number}"
            put = {"key": _encode(key), "value": _encode(key)}
            if addresses and (response := self._call(addresses[number % len(addresses)], "put", put)):
                self.cluster_ids.add(response["header"]["cluster_id"])
                self.acknowledged[key] = response["header"]["revision"]

    def _call(self, address: str, method: str, request: Json) -> Json | None:
        """The response, or None after any failure."""
        if self._tls:
            connection: http.client.HTTPConnection = http.client.HTTPSConnection(
                address, GRPC_PORT, timeout=6, context=self._tls
            )
        else:
            connection = http.client.HTTPConnection(address, GRPC_PORT, timeout=6)
        try:
            connection.request("POST", f"/v3/kv/{method}", json.dumps(request))
            response = connection.getresponse()
            return dict(json.load(response)) if response.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()
