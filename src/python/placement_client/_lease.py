"""Leases of keys, renewed in the background."""

import contextlib
import math
import os
import threading
from typing import Self

from ._errors import Error, OutcomeUnknownError, RefusedError, UnavailableError
from ._fork import check_process
from ._pb.etcd import rpc_pb2 as pb
from ._runtime import POLL_S, SAFE_SHARE, now, spawn
from ._shared import Deadline, EndEvent
from ._transport import Transport

SERVICE = "/etcdserverpb.Lease/"


class Lease:
    """Keeps its keys alive until it is released. The event `ended` is set once it has ended, or may have."""

    def __init__(self, transport: Transport, ttl: float) -> None:
        self._transport = transport
        self._process = os.getpid()
        request, end = pb.LeaseGrantRequest(TTL=math.ceil(ttl)), now() + transport.timeout
        # A failover can use up the lease. Surplus leases have no keys, and expire.
        while True:
            self._renewed = now()
            granted = transport.call(SERVICE + "LeaseGrant", request, pb.LeaseGrantResponse, timeout=end - now())
            if now() - self._renewed < granted.TTL / 2:
                break
        self.id: int = granted.ID
        self.ttl: int = granted.TTL
        expiry = Deadline(self._renewed + self.ttl * SAFE_SHARE)
        self._expiry = expiry
        self.ended: threading.Event = EndEvent(lambda: not expiry.has_passed())
        spawn("lease", self._keep_alive)

    def is_held(self) -> bool:
        """Whether the lease is certainly valid now. Check it right before each action that depends on it."""
        return not self._expiry.has_passed() and not self.ended.is_set()

    def release(self) -> None:
        """Revokes the lease, which deletes its keys. If that fails, it expires."""
        check_process(self._process, "release")
        self.ended.set()
        try:
            self._transport.call(SERVICE + "LeaseRevoke", pb.LeaseRevokeRequest(ID=self.id), pb.LeaseRevokeResponse)
        except UnavailableError as error:
            raise OutcomeUnknownError(*error.args) from None
        except RefusedError as error:
            if error.code != "NOT_FOUND":
                raise

    def _left(self) -> float:
        return self._renewed + self.ttl * SAFE_SHARE - now()

    def _keep_alive(self) -> None:
        with contextlib.suppress(Error):
            while not self.ended.wait(max(POLL_S, self._renewed + self.ttl / 3 - now())) and self.is_held():
                with contextlib.suppress(UnavailableError):
                    self._renew()
        self.ended.set()

    def _renew(self) -> None:
        # The lease counts from before the request, so each attempt needs its own time.
        sent, timeout = now(), min(self._left(), self.ttl / 4, self._transport.timeout)
        method, request = SERVICE + "LeaseKeepAlive", pb.LeaseKeepAliveRequest(ID=self.id)
        member = self._transport.current
        if self._transport.call(method, request, pb.LeaseKeepAliveResponse, timeout=timeout, only=member).TTL > 0:
            self._renewed = sent
            self._expiry.extend(sent + self.ttl * SAFE_SHARE)
        else:
            self.ended.set()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(Error):
            self.release()
