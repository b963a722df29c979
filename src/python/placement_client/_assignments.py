"""Follows which shards the center assigns to one worker."""

import threading
from typing import NamedTuple

from ._errors import RefusedError
from ._heartbeat import Heartbeats
from ._member import Member
from ._pb.placement.v1 import placement_pb2 as pb
from ._stream import Stream
from ._transport import Transport

# The group's name and the shard's number. A recreated group has the same, so its shards wait for the old ones to stop.
ShardName = tuple[str, int]


class Assignment(NamedTuple):
    group_id: int
    epoch: int


class Assignments(Stream[pb.WatchClusterResponse]):
    _method, _response = "/placement.v1.PlacementService/WatchCluster", pb.WatchClusterResponse

    def __init__(
        self, transport: Transport, session: pb.Session, heartbeats: Heartbeats, wake: threading.Event
    ) -> None:
        self._session, self._heartbeats, self._wake = session, heartbeats, wake
        self._revision = 0
        self._groups: dict[int, str] = {}
        self._epochs: dict[tuple[int, int], int] = {}
        self._parts: list[pb.WatchClusterResponse] = []
        # A revision with its assignments, replaced as a whole. It never goes back.
        self.latest: tuple[int, dict[ShardName, Assignment]] = (0, {})
        super().__init__(transport)

    def _request(self) -> pb.WatchClusterRequest:
        self._parts, self._heartbeat_member, session = [], self._heartbeats.member, self._session
        return pb.WatchClusterRequest(cluster=session.cluster, only_node=session.node, after_revision=self._revision)

    def _handle(self, message: pb.WatchClusterResponse) -> None:
        self._parts.append(message)
        if not message.complete:
            return
        for part in self._parts:
            if part.reset:
                self._groups, self._epochs = {}, {}
            for change in part.changes:
                self._apply(change)
        self._parts, self._revision = [], message.revision
        if message.revision >= self.latest[0]:
            assigned = {
                (self._groups[group], number): Assignment(group, epoch)
                for (group, number), epoch in self._epochs.items()
                if group in self._groups
            }
            self.latest = message.revision, assigned
            self._wake.set()

    def _apply(self, change: pb.Change) -> None:
        shard = change.shard
        match change.WhichOneof("change"):
            case "group" if change.group.policy.min_isr == 0:
                self._groups[change.group.id] = change.group.name
            case "removed_group":
                self._groups.pop(change.removed_group, None)
                self._epochs = {it: epoch for it, epoch in self._epochs.items() if it[0] != change.removed_group}
            case "shard" if (shard.leader, shard.leader_node_epoch) == (self._session.node, self._session.epoch):
                self._epochs[shard.id.group, shard.id.number] = shard.leader_epoch
            case "shard":
                self._epochs.pop((shard.id.group, shard.id.number), None)
            case "removed_shard":
                self._epochs.pop((change.removed_shard.group, change.removed_shard.number), None)

    def _is_final(self, error: RefusedError) -> bool:
        return False

    def _is_stuck(self, member: Member) -> bool:
        # The heartbeats leave a member that hangs seconds before the connection's pings notice.
        return self._heartbeats.member not in (member, self._heartbeat_member)
