"""Follows the broadcasts and rolling restarts that wait for one worker."""

from ._broadcasts import Responder
from ._heartbeat import Heartbeats
from ._pb.placement.v1 import coordination_pb2 as pb
from ._transport import Transport
from ._worker_stream import WorkerStream


class Commands(WorkerStream[pb.WatchRegistryResponse]):
    _method = "/placement.v1.CoordinationService/WatchRegistry"
    _response = pb.WatchRegistryResponse

    def __init__(self, transport: Transport, heartbeats: Heartbeats, responder: Responder) -> None:
        self._responder = responder
        self.is_restart_due = False
        super().__init__(transport, heartbeats)

    def _request(self) -> pb.WatchRegistryRequest:
        # Always from the full state: the history would include commands that have ended since.
        own = pb.Filter(kinds=[pb.BROADCAST, pb.RESTART], node=self._session.node)
        return pb.WatchRegistryRequest(cluster=self._session.cluster, filter=own, only_due=True)

    def _handle(self, message: pb.WatchRegistryResponse) -> None:
        # An entry also arrives when it is no longer due.
        pending = (self._session.node, pb.Receipt.PENDING)
        own_turn = (pb.Restart.RUNNING, self._session.node, self._session.epoch)
        for event in message.events:
            broadcast = event.set.broadcast
            restart = event.set.restart
            if not broadcast.closed and any((receipt.node, receipt.state) == pending for receipt in broadcast.receipts):
                self._responder.offer(broadcast)
            if (restart.state, restart.node, restart.epoch) == own_turn:
                self.is_restart_due = True
