"""A response stream that a background thread reads, and reopens on another member when it fails."""

import math
import os
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Generic

import grpc
from google.protobuf.message import Message

from ._errors import Error, RefusedError, UnavailableError
from ._member import Member, Metadata
from ._retry import AttemptError, Decision, backoff_s
from ._runtime import log, now, spawn
from ._transport import R, Transport

# How often an open stream is checked for being closed or stuck.
CHECK_S = 0.2
REFUSED_PAUSE_S = 1.0


class Stream(ABC, Generic[R]):
    """Subclasses keep their state under `_changed`, which is held while their methods are called."""

    _method: str
    _response: type[R]
    _is_bidirectional = False

    def __init__(self, transport: Transport) -> None:
        transport.check_open()
        self._transport, self._changed, self._closed = transport, threading.Condition(), threading.Event()
        self._process = os.getpid()
        # Why the stream has ended for good.
        self._error: Error | None = None
        # Why it is interrupted; empty while messages arrive.
        self._interruption = "no response"
        self._received = -math.inf
        self._failures = self._logins = 0
        spawn(self._method, self._run)

    @abstractmethod
    def _request(self) -> Message:
        """The request that resumes the stream."""

    @abstractmethod
    def _handle(self, message: R) -> None:
        """Takes a message, or raises `AttemptError` to leave this member."""

    def _later_requests(self, ended: threading.Event) -> Iterator[Message]:
        """Runs in a thread of gRPC, without `_changed`."""
        if self._is_bidirectional:
            ended.wait()
        yield from ()

    def _next_member(self) -> Member:
        return self._transport.current

    def _is_final(self, error: RefusedError) -> bool:
        return True

    def _is_stuck(self, member: Member) -> bool:
        return False

    def close(self) -> None:
        """Ends the stream. Any thread may call it."""
        if os.getpid() != self._process:
            return
        with self._changed:
            self._closed.set()
            self._changed.notify_all()

    def _wait(self, is_ready: Callable[[], object], timeout: float | None) -> bool:
        """Waits for a condition. Raises why the stream has ended if the condition can no longer come true."""
        with self._changed:
            self._changed.wait_for(lambda: is_ready() or self._closed.is_set(), timeout)
            if not is_ready() and self._error:
                raise self._error
            return bool(is_ready())

    def _wait_until_open(self, is_open: Callable[[], object], timeout: float) -> None:
        if not self._wait(is_open, timeout):
            self.close()
            raise UnavailableError(self._interruption)

    def _run(self) -> None:
        refusal = ""
        try:
            while not self._closed.is_set():
                self._transport.check_open()
                try:
                    self._attempt(self._next_member())
                except RefusedError as error:
                    if self._is_final(error):
                        raise
                    if str(error) != refusal:
                        refusal = str(error)
                        log.warning("%s: %s", self._method, error)
                    self._logins = 0
                    self._closed.wait(REFUSED_PAUSE_S)
        except Error as error:
            self._error = error
        finally:
            self.close()

    def _attempt(self, member: Member) -> None:
        token: Metadata = ()
        try:
            token = self._transport.token(member, now() + self._transport.timeout / 2)
            self._read(member, token)
        except AttemptError as error:
            if not self._closed.is_set():
                self._interruption = f"{member.address}: {error}"
                self._logins = self._logins + 1 if self._transport.recover(error, member, token, self._logins) else 0
                self._failures += 1
                self._closed.wait(0.01 + backoff_s(self._failures, len(self._transport.members)))

    def _read(self, member: Member, token: Metadata) -> None:
        with self._changed:
            request, ended, self._received = self._request(), threading.Event(), now()

        def requests() -> Iterator[bytes]:
            yield request.SerializeToString()
            for later in self._later_requests(ended):
                yield later.SerializeToString()

        def supervise() -> None:
            while not (ended.wait(CHECK_S) or self._closed.is_set() or self._is_stuck(member)):
                pass
            call.cancel()

        try:
            with member.channel() as channel:
                rpc: grpc.StreamStreamMultiCallable[bytes, bytes] = channel.stream_stream(self._method)
                # Without `hasleader`, a partitioned member would keep the stream open and deliver nothing.
                call = rpc(requests(), metadata=(*token, ("hasleader", "true")))
            spawn("stream check", supervise)
            for encoded in call:
                with self._changed:
                    self._handle(self._response.FromString(encoded))
                    self._received, self._interruption, self._failures, self._logins = now(), "", 0, 0
                    self._changed.notify_all()
        except grpc.RpcError as error:
            # This process has closed the channel, which is no reason to leave the member.
            if not member.uses(channel):
                return
            raise member.failure(error) from None
        finally:
            ended.set()
        raise AttemptError(Decision.NOT_APPLIED, "the stream has ended")
