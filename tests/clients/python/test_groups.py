"""Administration of groups, and lookups in many of them."""

import os
import threading
import unittest

from center import Center, Running, until
from marks import slow
from placement_client import Group, InvalidError, NewGroup, RefusedError

GROUPS = int(os.environ.get("FOLLOWED_GROUPS", "1000"))
BATCH = 500


class Administration(unittest.TestCase):
    def test_group_precedes_its_worker_which_gets_each_version_of_its_settings(self) -> None:
        center = Center(self)
        client = center.client(listener="external")
        created = client.groups.create(NewGroup("jobs", 1, mode="assignment", settings={"a": "1", "b": "2"}))
        self.assertIsNone(client.locate_shard("jobs", 0).node)
        seen = []
        worker = Running(
            center,
            1,
            lambda shard: seen.append(dict(shard.settings)),
            address="127.0.0.1:5",
            listeners={"external": "one.example"},
        )
        self.assertEqual(until("a start", lambda: seen), [{"a": "1", "b": "2"}])
        until("the address", lambda: client.locate_shard("jobs", 0).address == "one.example:5")
        self.assertRaisesRegex(RefusedError, "no shard 1", client.locate_shard, "jobs", 1)
        self.assertRaisesRegex(RefusedError, "external", center.client(listener="extern").locate, "jobs", "a")

        version = created.settings_version
        changed = client.groups.update(
            "jobs", shards=2, priority=3, settings={"a": "9"}, remove_settings=["b"], if_version=version
        )
        self.assertEqual((changed.priority, changed.settings, client.locate_shard("jobs", 1).shard), (3, {"a": "9"}, 1))
        until("the new settings", lambda: worker.shards[0].settings == {"a": "9"})
        with self.assertRaisesRegex(RefusedError, "version"):
            client.groups.update("jobs", shards=3, if_version=version)
        self.assertEqual(list(client.groups), [changed])
        self.assertEqual([name in client.groups for name in ("jobs", "other")], [True, False])
        self.assertRaises(InvalidError, client.groups.delete_many, "jobs")
        client.groups.delete("jobs")
        self.assertRaisesRegex(RefusedError, "no group", client.locate, "jobs", "a")

    @slow
    def test_many_groups_share_one_stream(self) -> None:
        center = Center(self)
        client = center.client()
        worker = Running(center, 1)
        center.wait_serving(1)
        names = [f"topic-{number}" for number in range(GROUPS)]
        for first in range(0, GROUPS, BATCH):
            results = client.groups.create_many(NewGroup(name, 1, replicas=1) for name in names[first : first + BATCH])
            self.assertEqual({type(result) for result in results}, {Group})

        def leaders() -> set[tuple[int | None, bool]]:
            return {(found.node, found.stale) for found in (client.locate(name, "key") for name in names)}

        client.locate(names[0], "key")
        threads = threading.active_count()
        self.assertEqual(leaders(), {(1, False)})
        self.assertLess(threading.active_count(), threads + 5)
        center.kill(0)
        until("stale tables", lambda: leaders() == {(1, True)})
        center.start(0)
        until("current tables", lambda: leaders() == {(1, False)})
        worker.stop()
        until("the loss of the leader", lambda: leaders() == {(None, False)})
