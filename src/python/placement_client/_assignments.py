"""Follows which shards and configuration the center assigns to one worker."""

import threading
from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

from ._config import Config
from ._heartbeat import Heartbeats
from ._pb.placement.v1 import placement_pb2 as pb
from ._transport import Transport
from ._worker_stream import WorkerStream

# The group's name and the shard's number. A recreated group has the same, so its shards wait for the old ones to stop.
ShardName = tuple[str, int]
# The node of the cluster's own configuration.
ALL_NODES = 0
# The settings that the center itself reads.
CENTER_SETTINGS = {"placement.copy_rate", "placement.moves_paused", "placement.restart_soak_ms"}


class Assignment(NamedTuple):
    group_id: int
    epoch: int


class Assignments(WorkerStream[pb.WatchClusterResponse]):
    _method, _response = "/placement.v1.PlacementService/WatchCluster", pb.WatchClusterResponse

    def __init__(self, transport: Transport, heartbeats: Heartbeats, wake: threading.Event) -> None:
        self._wake = wake
        self._configs: dict[int, pb.Config] = {}
        self._revision = 0
        self._groups: dict[int, str] = {}
        self.settings: dict[int, Mapping[str, str]] = {}
        # The epochs of the assigned shards, by group id and shard number.
        self._epochs: dict[int, dict[int, int]] = {}
        self._parts: list[pb.WatchClusterResponse] = []
        # A revision with its assignments and configuration, replaced as a whole. It never goes back.
        self.latest: tuple[int, dict[ShardName, Assignment], Config] = (0, {}, Config())
        super().__init__(transport, heartbeats)

    def _request(self) -> pb.WatchClusterRequest:
        self._parts = []
        session = self._session
        return pb.WatchClusterRequest(cluster=session.cluster, only_node=session.node, after_revision=self._revision)

    def _handle(self, message: pb.WatchClusterResponse) -> None:
        self._parts.append(message)
        if not message.complete:
            return
        for part in self._parts:
            if part.reset:
                self._groups, self._epochs = {}, {}
                self._configs = {}
            for change in part.changes:
                self._apply(change)
        self._parts, self._revision = [], message.revision
        if message.revision >= self.latest[0]:
            assigned = {
                (self._groups[group], number): Assignment(group, epoch)
                for group, epochs in self._epochs.items()
                if group in self._groups
                for number, epoch in epochs.items()
            }
            self.latest = message.revision, assigned, self._config()
            self._wake.set()

    def _apply(self, change: pb.Change) -> None:
        shard = change.shard
        match change.WhichOneof("change"):
            case "group" if change.group.policy.min_isr == 0:
                self._groups[change.group.id] = change.group.name
                self.settings[change.group.id] = MappingProxyType(dict(change.group.settings))
            case "removed_group":
                self.settings.pop(change.removed_group, None)
                self._groups.pop(change.removed_group, None)
                self._epochs.pop(change.removed_group, None)
            case "shard" if (shard.leader, shard.leader_node_epoch) == (self._session.node, self._session.epoch):
                self._epochs.setdefault(shard.id.group, {})[shard.id.number] = shard.leader_epoch
            case "shard":
                self._epochs.get(shard.id.group, {}).pop(shard.id.number, None)
            case "removed_shard":
                self._epochs.get(change.removed_shard.group, {}).pop(change.removed_shard.number, None)
            case "config":
                self._configs[change.config.node] = change.config

    def _config(self) -> Config:
        common = self._configs.get(ALL_NODES, pb.Config())
        own = self._configs.get(self._session.node, pb.Config())
        merged = {**common.values, **own.values}
        values = MappingProxyType({name: value for name, value in merged.items() if name not in CENTER_SETTINGS})
        return Config(self._session.epoch, max(common.version, own.version), values)
