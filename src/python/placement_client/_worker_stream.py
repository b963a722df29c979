"""The base of a worker's watches, which last as long as its registration."""

from ._errors import RefusedError
from ._heartbeat import Heartbeats
from ._member import Member
from ._stream import Stream
from ._transport import R, Transport


class WorkerStream(Stream[R]):
    def __init__(self, transport: Transport, heartbeats: Heartbeats) -> None:
        self._heartbeats = heartbeats
        self._session = heartbeats.session
        super().__init__(transport)

    def _next_member(self) -> Member:
        # In this order, so that a move of the heartbeats in between is noticed.
        self._heartbeat_member = self._heartbeats.member
        return super()._next_member()

    def _is_final(self, error: RefusedError) -> bool:
        return False

    def _is_stuck(self, member: Member) -> bool:
        # The heartbeats leave a member that hangs seconds before the connection's pings notice.
        return self._heartbeats.member not in (member, self._heartbeat_member)
