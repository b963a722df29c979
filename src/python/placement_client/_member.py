"""The connection to one member."""

import contextlib
import math
import ssl
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import grpc

from . import _arguments as check
from . import _gevent
from ._errors import InvalidError
from ._fork import guard
from ._retry import NEVER_SENT, AttemptError, Decision, classify
from ._runtime import log, now

Metadata = tuple[tuple[str, str], ...]
# The CA, the key and the certificate.
Pem = tuple[bytes | None, bytes | None, bytes | None]
CHANNEL_OPTIONS = [
    # Pings end the streams of a member that hangs.
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.keepalive_timeout_ms", 4000),
    ("grpc.http2.ping_timeout_ms", 4000),
    ("grpc.http2.max_pings_without_data", 0),
    # Despite its name, the time allowed for connecting.
    ("grpc.min_reconnect_backoff_ms", 3000),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.max_receive_message_length", -1),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.enable_retries", 0),
]
# A member that has responded this recently gets a write without a probe.
TRUSTED_S = 0.25
CONNECT_POLL_S = 0.03
WARNING_INTERVAL_S = 60
HEALTH = "/grpc.health.v1.Health/Check"
# An encoded grpc.health.v1.HealthCheckResponse.
SERVING = b"\x08\x01"


@dataclass(frozen=True)
class Tls:
    """Paths of PEM files: the members' CA (default: gRPC's roots), and a client certificate with its key.

    The files are read again whenever a connection fails, so they can be renewed while the client runs.
    """

    ca: str | Path | None = None
    cert: str | Path | None = None
    key: str | Path | None = None

    def _read(self) -> Pem:
        if (self.cert is None) != (self.key is None):
            raise InvalidError("a client certificate needs both cert and key")
        return (
            _read_pem(self.ca, "CERTIFICATE"),
            _read_pem(self.key, "PRIVATE KEY"),
            _read_pem(self.cert, "CERTIFICATE"),
        )

    def _read_again(self, previous: Pem) -> Pem:
        if any(path and Path(path).is_fifo() for path in (self.ca, self.key, self.cert)):
            return previous
        pem = self._read()
        if pem != previous and self.cert:
            # A certificate and its key are rarely replaced at the same instant.
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(self.cert, self.key, password="")
        return pem


def _read_pem(path: str | Path | None, label: str) -> bytes | None:
    if path is None:
        return None
    # The error must not repeat a key that was passed instead of its path.
    if not isinstance(path, str | Path) or "-----BEGIN" in str(path):
        raise InvalidError(f"Tls takes the path of a {label.lower()}, not its content")
    try:
        pem = Path(path).read_bytes()
    except OSError as error:
        raise InvalidError(f"cannot read {path}: {error.strerror}") from None
    if f"{label}-----".encode() not in pem:
        raise InvalidError(f"{path} has no {label.lower()} in PEM format")
    return pem


class Member:
    def __init__(self, endpoint: str, tls: Tls | None) -> None:
        if tls and endpoint.startswith("http://"):
            raise InvalidError(f"{endpoint} is plaintext, but TLS is configured")
        self.address = check.address(endpoint.removeprefix("http://").removeprefix("https://"))
        self._tls = tls or Tls()
        self._pem = self._tls._read() if tls or endpoint.startswith("https://") else None
        self._channel: grpc.Channel | None = None
        self._warned = -math.inf
        self._is_closed = False
        self._responded = -math.inf
        self.was_used = False
        self.create_locks()

    def create_locks(self) -> None:
        self._channel_lock = threading.RLock()
        # One per member, so that a login on a member that hangs does not block the others.
        self.login_lock = threading.Lock()

    @contextlib.contextmanager
    def channel(self) -> Iterator[grpc.Channel]:
        """The channel, for starting a call. It is opened on demand, and a fork waits for the end of the block."""
        with guard.calls:
            with self._channel_lock:
                if self._is_closed:
                    raise InvalidError("the client is closed")
                channel = self._channel or self._connect()
                self._channel = channel
            try:
                yield channel
            except ValueError:
                raise AttemptError(Decision.NOT_APPLIED, "the connection was closed") from None

    def uses(self, channel: grpc.Channel) -> bool:
        return channel is self._channel

    def disconnect(self) -> None:
        """Cancels the calls in flight. The next one connects again."""
        with self._channel_lock:
            if channel := self._channel:
                self._channel = None
                self._responded = -math.inf
                channel.close()

    def close(self) -> None:
        self._is_closed = True
        self.disconnect()

    def _connect(self) -> grpc.Channel:
        self.was_used = True
        _gevent.prepare_grpc()
        target = f"dns:///{self.address}"
        if self._pem:
            return grpc.secure_channel(target, grpc.ssl_channel_credentials(*self._pem), CHANNEL_OPTIONS)
        return grpc.insecure_channel(target, CHANNEL_OPTIONS)

    def call(self, method: str, request: bytes, end: float, metadata: Metadata = ()) -> bytes:
        if (left := end - now()) <= 0:
            raise AttemptError(Decision.NOT_APPLIED, "timed out", "DEADLINE_EXCEEDED")
        try:
            with self.channel() as channel:
                rpc: grpc.UnaryUnaryMultiCallable[bytes, bytes | None] = channel.unary_unary(method)
                response = rpc(request, timeout=left, metadata=metadata)
        except grpc.RpcError as error:
            raise self.failure(error) from None
        if response is None:
            raise AttemptError(Decision.UNKNOWN, "the call has ended without a response")
        self._responded = now()
        return response

    def failure(self, error: grpc.RpcError) -> AttemptError:
        """Records and classifies a failed call."""
        self._responded, failure = -math.inf, classify(error)
        if str(failure).startswith(NEVER_SENT):
            self._handle_connect_failure(str(failure))
            # Older versions of grpcio finish reconnecting only while a call waits.
            with contextlib.suppress(grpc.RpcError, AttemptError), self.channel() as channel:
                rpc: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(HEALTH)
                rpc(b"", timeout=CONNECT_POLL_S, wait_for_ready=True)
        return failure

    def _handle_connect_failure(self, cause: str) -> None:
        """Switches to renewed certificates, or else logs the cause."""
        try:
            if self._pem and (pem := self._tls._read_again(self._pem)) != self._pem:
                self._pem = pem
                self.disconnect()
                return
        except (InvalidError, OSError) as error:
            cause += f"; the previous TLS certificates stay in use: {error}"
        if now() - self._warned >= WARNING_INTERVAL_S:
            self._warned = now()
            log.warning("cannot connect to %s: %s", self.address, cause)

    def probe(self, end: float) -> None:
        """Fails if the member is dead, hung or leaderless, where the outcome of a write could become unknown."""
        if now() - self._responded > TRUSTED_S and self.call(HEALTH, b"", end) != SERVING:
            self._responded = -math.inf
            raise AttemptError(Decision.NOT_APPLIED, "the member has no leader, or is not serving")
