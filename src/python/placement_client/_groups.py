"""Creates, reads, changes and deletes groups."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Literal

import grpc

from . import _arguments as check
from ._errors import Error, InvalidError, OutcomeUnknownError, RefusedError, UnavailableError
from ._pb.placement.v1 import placement_pb2 as pb
from ._pb.placement.v1 import shards_pb2
from ._transport import Transport

SERVICE = "/placement.v1.PlacementService/"
PENDING_MIN_ISR = "placement.pending_min_isr"
SHARDS_MAX = 10_000
BYTE_MAX = 255
UINT32_MAX = 2**32 - 1
CODES = {code.value[0]: code.name for code in grpc.StatusCode}
MODES = {"replicated": pb.GROUP_MODE_REPLICATED, "assignment": pb.GROUP_MODE_ASSIGNMENT}
SPREADS = {"rack": pb.RACK, "zone": pb.ZONE, "host": pb.HOST}
UNCLEAN = {"ask": pb.ASK, "never": pb.NEVER, "allow": pb.ALLOW}


@dataclass(frozen=True)
class NewGroup:
    """A group to create. By default it has three replicas, of which a majority must be in sync."""

    name: str
    shards: int
    _: KW_ONLY
    elastic: bool = False
    settings: Mapping[str, str] = field(default_factory=dict)
    mode: Literal["replicated", "assignment"] = "replicated"
    replicas: int | None = None
    min_isr: int | None = None
    spread: Literal["rack", "zone", "host"] = "rack"
    strict: bool = False
    unclean: Literal["ask", "never", "allow"] = "ask"
    priority: int = 0
    require: Sequence[str] = ()
    forbid: Sequence[str] = ()
    leader_zones: Sequence[str] = ()


@dataclass(frozen=True)
class Group:
    """A group as the center has it. `settings_version` is 0 if it never had settings.

    For an elastic group, `shards` is 0, and `open_shards` has their numbers in the order of their keys.
    """

    name: str
    id: int
    shards: int
    mode: Literal["replicated", "assignment"]
    replicas: int
    min_isr: int
    priority: int
    settings: Mapping[str, str]
    settings_version: int
    open_shards: Sequence[int] = ()


def group_of(message: pb.Group) -> Group:
    # Each access to these fields builds an object, and iterating is slow even if they are empty.
    policy, settings, ranges = message.policy, message.settings, message.ranges
    return Group(
        message.name,
        message.id,
        message.shards,
        "replicated" if policy.min_isr else "assignment",
        policy.replicas,
        policy.min_isr,
        policy.priority,
        dict(settings) if settings else {},
        message.settings_version,
        tuple(keys.number for keys in ranges) if ranges else (),
    )


def counts(replicas: int | None, min_isr: int | None, priority: int | None) -> Iterator[tuple[str, int]]:
    for name, value, least in ("replicas", replicas, 1), ("min_isr", min_isr, 1), ("priority", priority, 0):
        if value is not None:
            yield name, check.integer(name, value, least, BYTE_MAX)


def creation(group: NewGroup) -> pb.CreateGroupRequest:
    if not isinstance(group, NewGroup):
        raise InvalidError(f"a group must be a NewGroup, not {type(group).__name__}")
    policy = pb.Policy(
        spread=check.choice("spread", group.spread, SPREADS),
        strict=check.boolean("strict", group.strict),
        unclean=check.choice("unclean", group.unclean, UNCLEAN),
    )
    for name, value in counts(group.replicas, group.min_isr, group.priority):
        setattr(policy, name, value)
    return pb.CreateGroupRequest(
        name=check.text("name", group.name),
        shards=check.integer("shards", group.shards, 1, SHARDS_MAX),
        settings=check.texts_by_name("settings", group.settings),
        mode=check.choice("mode", group.mode, MODES),
        elastic=check.boolean("elastic", group.elastic),
        policy=policy,
        rules=pb.Rules(
            require=check.texts("require", group.require),
            forbid=check.texts("forbid", group.forbid),
            leader_zones=check.texts("leader_zones", group.leader_zones),
        ),
    )


def failure(result: pb.GroupResult) -> Error | None:
    code = CODES[result.code]
    if result.outcome_unknown:
        return OutcomeUnknownError(result.message)
    if code in ("UNAVAILABLE", "DEADLINE_EXCEEDED"):
        return UnavailableError(result.message)
    return None if code == "OK" else RefusedError(result.message, code)


class Groups:
    """The groups of the client's cluster. Iterate over it to list them."""

    def __init__(self, transport: Transport, cluster: pb.ClusterName, changed: Callable[[str, int], None]) -> None:
        self._transport = transport
        self._cluster = cluster
        self._changed = changed

    def get(self, name: str) -> Group:
        """Raises `RefusedError` with the code NOT_FOUND if the group does not exist."""
        return group_of(self._read(name))

    def __contains__(self, name: str) -> bool:
        try:
            self._read(name)
        except RefusedError as error:
            if error.code != "NOT_FOUND":
                raise
            return False
        return True

    def __iter__(self) -> Iterator[Group]:
        request = pb.ListGroupsRequest(cluster=self._cluster)
        while True:
            page = self._transport.call(SERVICE + "ListGroups", request, pb.ListGroupsResponse)
            yield from map(group_of, page.groups)
            if not page.more:
                return
            request.after = page.groups[-1].name

    def create(self, group: NewGroup) -> Group:
        """Raises `RefusedError` with the code ALREADY_EXISTS if the name is taken."""
        [result] = self.create_many([group])
        if isinstance(result, Error):
            raise result
        return result

    def create_many(self, groups: Iterable[NewGroup]) -> list[Group | Error]:
        """Creates up to 1,000 groups, and returns the group or the error for each, in order."""
        request = pb.CreateGroupsRequest(cluster=self._cluster, groups=[creation(group) for group in groups])
        return [failure(result) or group_of(result.group) for result in self._each("CreateGroups", request)]

    def update(
        self,
        name: str,
        *,
        shards: int | None = None,
        remap_keys: bool = False,
        replicas: int | None = None,
        min_isr: int | None = None,
        priority: int | None = None,
        settings: Mapping[str, str] | None = None,
        remove_settings: Sequence[str] = (),
        if_version: int | None = None,
    ) -> Group:
        """Atomically changes what is given.

        More `shards` for a group that has a state machine or is compacted need `remap_keys`, because no data moves.
        When `replicas` rise to three or more without a `min_isr`, it rises to a majority once they are in sync.

        Raises `RefusedError` with the code ABORTED if the settings are not at `if_version`, or if another client
        changes the policy at the same time.
        """
        request = pb.UpdateGroupRequest(
            cluster=self._cluster,
            name=check.text("name", name),
            shards=None if shards is None else check.integer("shards", shards, 1, UINT32_MAX),
            remap_keys=check.boolean("remap_keys", remap_keys),
            set_settings=check.texts_by_name("settings", {} if settings is None else settings),
            remove_settings=check.texts("remove_settings", remove_settings),
            expected_settings_version=None if if_version is None else check.integer("if_version", if_version),
        )
        if changes := dict(counts(replicas, min_isr, priority)):
            group = self._read(name)
            request.expected_policy.CopyFrom(group.policy)
            request.policy.CopyFrom(group.policy)
            added = changes.get("replicas", group.policy.replicas) - group.policy.replicas
            if added > 0 or (added == 0 and PENDING_MIN_ISR in group.settings):
                # The center then chooses the min ISR, and the time at which it rises.
                request.policy.min_isr = 0
            for count, value in changes.items():
                setattr(request.policy, count, value)
        response = self._transport.call(SERVICE + "UpdateGroup", request, pb.UpdateGroupResponse, at_most_once=True)
        self._changed(name, response.revision)
        if not response.HasField("group"):
            raise OutcomeUnknownError("the group was deleted meanwhile")
        return group_of(response.group)

    def reshard(self, name: str, parents: Iterable[int], children: int) -> list[int]:
        """Replaces adjacent shards of an elastic group by so many `children`: a split, a merge or a roll.

        Returns their numbers, or none if the parents are still sealing after a second.
        """
        request = shards_pb2.ReshardRequest(
            cluster=self._cluster,
            group=check.text("name", name),
            parents=[check.integer("a parent", number, 0, UINT32_MAX) for number in parents],
            children=check.integer("children", children, 1, UINT32_MAX),
        )
        method = "/placement.v1.ShardService/Reshard"
        response = self._transport.call(method, request, shards_pb2.ReshardResponse, at_most_once=True)
        self._changed(name, response.revision)
        return list(response.children)

    def delete(self, name: str) -> None:
        """Deletes a group, and thereby its data on the brokers."""
        if error := self.delete_many([name])[0]:
            raise error

    def delete_many(self, names: Iterable[str]) -> list[Error | None]:
        """Deletes up to 1,000 groups, and returns None or the error for each, in order."""
        request = pb.DeleteGroupsRequest(cluster=self._cluster, names=check.texts("names", names))
        return [failure(result) for result in self._each("DeleteGroups", request)]

    def _read(self, name: str) -> pb.Group:
        request = pb.GetGroupRequest(cluster=self._cluster, name=check.text("name", name))
        return self._transport.call(SERVICE + "GetGroup", request, pb.GetGroupResponse).group

    def _each(self, method: str, request: pb.CreateGroupsRequest | pb.DeleteGroupsRequest) -> list[pb.GroupResult]:
        response = self._transport.call(SERVICE + method, request, pb.GroupResults, at_most_once=True)
        for result in response.results:
            self._changed(result.name, result.revision)
        return list(response.results)
