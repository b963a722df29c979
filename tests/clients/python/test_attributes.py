"""Labels, deadlines and counts where they meet permissions, fences, backups and the limit of leases."""

import time
import unittest

from center import DEADLINE_S, LONG_LEASE, Center, Running, until
from marks import slow
from placement_client import Condition, DeposedError, Operation, RefusedError


class Attributes(unittest.TestCase):
    @slow
    def test_a_user_learns_and_changes_nothing_beyond_their_prefixes(self) -> None:
        center = Center(self, tls=True)
        for command in (
            "kv put theirs/1 secret --label user=ann",
            "kv put inbox/1 secret",
            "user add root --no-password",
            "user grant root root",
            "user add ann --no-password",
            "role add shop",
            "role grant shop readwrite --prefix ours/",
            "role grant shop write --prefix inbox/",
            "user grant ann shop",
            "access restrict",
        ):
            center.ctl(command)
        ann = center.client(tls=center.tls("ann"))
        ann.put("ours/1", "", labels={"user": "ann"}, expire_after=3600)
        self.assertEqual([it.key for it in ann.list("ours/", label="user=ann")], [b"ours/1"])
        self.assertTrue(ann.txn([Condition.count_below("ours/", 2, label="user=ann")]))
        self.assertIsNotNone(ann.set_deadline("ours/1", never=True))
        refused = {
            "search": lambda: list(ann.list("", label="user=ann")),
            "count": lambda: ann.count("theirs/"),
            "count by label": lambda: ann.count("", label="user=ann"),
            "condition": lambda: ann.txn([Condition.count_below("theirs/", 1, label="user=ann")]),
            "watch": lambda: ann.watch("", prefix=True, label="user=ann").next(DEADLINE_S),
            "cache": lambda: ann.cache("theirs/"),
            "deadline": lambda: ann.set_deadline("theirs/1", expire_after=0),
            "deadline without reading": lambda: ann.set_deadline("inbox/1", expire_after=0),
            "transaction": lambda: ann.txn(then=[Operation.set_deadline("theirs/1", expire_after=0)]),
        }
        for name, call in refused.items():
            with self.subTest(name):
                self.assertRaisesRegex(RefusedError, "permission", call)
        self.assertEqual([it["version"] for it in center.show("kv list")["items"]], [1, 2, 1])

    def test_a_deposed_owner_moves_no_deadline(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        running = Running(center, 1)
        center.create_jobs(1, 1)
        until("the start", lambda: running.shards)
        shard, client = running.shards[0], center.client()
        shard.put("will", "", labels={"user": "ann"}, due_after=3600)
        written = client.get("will")
        client.groups.delete("jobs")
        self.assertRaises(DeposedError, shard.put, "will", "", expire_after=0)
        self.assertRaises(DeposedError, shard.txn, then=[Operation.set_deadline("will", due_after=0)])
        self.assertEqual(client.get("will"), written)

    @slow
    def test_a_restore_keeps_labels_and_deadlines_and_leaves_time_to_renew(self) -> None:
        center = Center(self)
        client = center.client()
        for key in "s/live", "s/gone":
            client.put(key, "", labels={"user": "ann"}, expire_after=7)
        saved = list(client.list("s/"))
        center.ctl("snapshot save backup.snap")
        center.kill(0)
        (center.directory / "data0").rename(center.directory / "lost")
        center.ctl("snapshot restore backup.snap --data-path data0")
        until("the deadlines", lambda: all(it.expires_at and time.time() > it.expires_at for it in saved))
        center.flags.append("--storage-deadline-grace-ms=8s")
        center.start(0)
        self.assertEqual(list(client.list("s/", label="user=ann")), saved)
        time.sleep(0.5)  # Several checks of the deadlines.
        self.assertIsNotNone(client.set_deadline("s/live", expire_after=3600))
        until("the end of the grace", lambda: client.count("s/", label="user=ann") == 1)

    def test_doctor_and_the_refusal_lead_from_leases_to_deadlines(self) -> None:
        center = Center(self, 1, "--limits-leases-max=5")
        for _ in range(4):
            center.ctl("kv put session online --ttl 600")
        self.assertRegex(center.run_ctl("doctor").stdout, r"(?s)4 of 5.*--expire-after")
        center.ctl("kv put session online --ttl 600")
        self.assertIn("--expire-after", center.run_ctl("kv put session online --ttl 600").stderr)
