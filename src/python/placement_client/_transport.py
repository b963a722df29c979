"""The request loop: member selection, deadlines, retries and login."""

import contextlib
import threading
from typing import TypeVar

from google.protobuf.message import Message

from . import _gevent
from ._errors import InvalidError, OutcomeUnknownError, UnavailableError
from ._fork import guard
from ._login import Login
from ._member import Member, Metadata
from ._pb.placement.v1.placement_pb2 import GetApiLevelResponse
from ._retry import AttemptError, Decision, backoff_s
from ._runtime import now

R = TypeVar("R", bound=Message)
# Logins in a row. The second covers a user that was modified during the first.
LOGINS_MAX = 2
PROBE_S = 2.0
GET_API_LEVEL = "/placement.v1.PlacementService/GetApiLevel"
LEVEL = 2


def require_level(member: Member, end: float, token: Metadata) -> None:
    try:
        if GetApiLevelResponse.FromString(member.call(GET_API_LEVEL, b"", end, token)).level >= LEVEL:
            return
    except AttemptError as error:
        if error.code != "UNIMPLEMENTED":
            raise
    message = "the center is too old for this client; upgrade the center first"
    raise AttemptError(Decision.REFUSED, message, "FAILED_PRECONDITION")


class Transport:
    def __init__(self, members: list[Member], login: Login | None, timeout: float) -> None:
        self.members, self.current, self.timeout = members, members[0], timeout
        self.closed = threading.Event()
        self._login = login
        self._token: Metadata = ()
        self._is_for_gevent = _gevent.is_patched()
        guard.track(self)

    def call(
        self,
        method: str,
        request: Message,
        response: type[R],
        *,
        at_most_once: bool = False,
        timeout: float | None = None,
        only: Member | None = None,
        fence: Metadata = (),
        checks_level: bool = False,
    ) -> R:
        """Tries the members in turn until the deadline, or makes one attempt on `only`.

        With `checks_level`, a member that would ignore a part of this client's requests refuses the call.
        """
        end = now() + (self.timeout if timeout is None else timeout)
        causes: dict[str, str] = {}
        failures = logins = 0
        while True:
            self.check_open()
            member, is_sent, token = only or self.current, False, self._token
            # Half of the time is kept for the other members.
            share = end if only or len(self.members) == 1 else (now() + end) / 2
            try:
                with guard.writes if at_most_once else contextlib.nullcontext():
                    if at_most_once:
                        member.probe(min(share, now() + PROBE_S))
                    token = self.token(member, share)
                    if checks_level:
                        require_level(member, share, token)
                    is_sent = True
                    metadata = (*token, *fence)
                    encoded = member.call(method, request.SerializeToString(), end if at_most_once else share, metadata)
                return response.FromString(encoded)
            except AttemptError as error:
                if self.recover(error, member, token, logins):
                    logins += 1
                    continue
                if error.decision is Decision.UNKNOWN and at_most_once and is_sent:
                    raise OutcomeUnknownError(f"{member.address}: {error}") from None
                # The timeout of a short last attempt must not hide why the earlier ones failed.
                if error.code != "DEADLINE_EXCEEDED" or member.address not in causes:
                    causes[member.address] = f"{member.address}: {error}"
            failures, logins = failures + 1, 0
            pause = backoff_s(failures, len(self.members))
            if only or now() + pause >= end:
                raise UnavailableError("; ".join(causes.values()))
            self.closed.wait(pause)

    def recover(self, error: AttemptError, member: Member, token: Metadata, logins: int) -> bool:
        """Prepares the next attempt, and returns whether it logs in again. Raises if there is no point in one."""
        if error.decision is Decision.LOG_IN and self._login and logins < LOGINS_MAX:
            if self._token == token:
                self._token = ()
            return True
        if error.decision in (Decision.REFUSED, Decision.LOG_IN):
            raise error.refusal() from None
        if self.current is member:
            self.current = self.after(member)
        return False

    def after(self, member: Member) -> Member:
        return self.members[(self.members.index(member) + 1) % len(self.members)]

    def token(self, member: Member, end: float) -> Metadata:
        """The metadata that authenticates a call. Logs in on `member` if there is no token."""
        if (token := self._token) or self._login is None:
            return token
        if not member.login_lock.acquire(timeout=max(0, end - now())):
            raise AttemptError(Decision.NOT_APPLIED, "the login timed out")
        try:
            self._token = token = self._token or (("token", self._login.token(member, end)),)
            return token
        finally:
            member.login_lock.release()

    def check_open(self) -> None:
        if self.closed.is_set():
            raise InvalidError("the client is closed")
        guard.check()
        # Its locks would block every greenlet.
        if not self._is_for_gevent and _gevent.is_patched():
            raise InvalidError("the client was created before gevent patched threading: create it after patch_all()")

    def close(self) -> None:
        self.closed.set()
        for member in self.members:
            member.close()

    def is_in_use(self) -> bool:
        return not self.closed.is_set() and any(member.was_used for member in self.members)

    def disconnect(self) -> None:
        for member in self.members:
            member.disconnect()

    def reset_in_child(self) -> None:
        """Replaces the locks, which threads of the parent may have held."""
        was_closed = self.closed.is_set()
        self.closed = threading.Event()
        if was_closed:
            self.closed.set()
        for member in self.members:
            member.create_locks()
