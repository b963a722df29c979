"""TLS, client certificates and logins."""

import unittest

from center import DEADLINE_S, Center, Running, until
from marks import slow
from placement_client import RefusedError, Tls, UnavailableError


class Security(unittest.TestCase):
    def test_wrong_certificates_apply_nothing(self) -> None:
        center = Center(self, tls=True)
        good = center.tls("ann")
        for tls in None, Tls(good.ca), Tls(center.directory / "certs/peer-ca.crt", good.cert, good.key):
            self.assertRaises(UnavailableError, center.client(tls=tls, timeout=0.3).put, "a", "")
        self.assertIsNone(center.client(tls=good).get("a"))

    @slow
    def test_login_follows_a_restriction_and_a_restart(self) -> None:
        center = Center(self, tls=True)
        center.ctl("user add bob --new-password-file -", "secret\n")
        for command in (
            "user add root --no-password",
            "user grant root root",
            "role add broker",
            "role grant broker readwrite --prefix app/",
            "user grant bob broker",
        ):
            center.ctl(command)
        # One client each, so that none profits from another's login. The certificate names no user.
        client, watching, working = (
            center.client(tls=center.tls("ann"), user="bob", password="secret") for _ in range(3)
        )
        watch, worker = watching.watch("app/a"), Running(center, 1, client=working)
        revisions = [client.put("app/a", "open")]
        center.ctl("access restrict --yes")
        revisions.append(client.put("app/a", "restricted"))
        center.kill(0)
        center.start(0)
        center.client(tls=center.tls("root")).put("other", "")
        revisions.append(client.put("app/a", "restarted"))
        self.assertEqual([it.revision for _ in revisions if (it := watch.next(DEADLINE_S))], revisions)
        center.create_jobs(1, 1)
        until("a shard", lambda: worker.shards)

        self.assertRaisesRegex(RefusedError, "permission denied", client.put, "other", "")
        self.assertRaisesRegex(RefusedError, "permission denied", client.watch, "other", after=1)
        wrong = center.client(tls=center.tls("ann"), user="bob", password="wrong")
        self.assertRaisesRegex(RefusedError, "authentication failed", wrong.put, "app/a", "")

    @slow
    def test_grants_and_the_users_of_instances_survive_a_restart(self) -> None:
        center = Center(self, tls=True)
        for command in (
            "user add root --no-password",
            "user grant root root",
            "access restrict",
            "team add ann log:own --no-password",
            "cluster create log:open",
            "cluster open log:open",
            "cluster create log:closed",
            "cluster close log:closed",
            # Neither a revoked grant nor that of a deleted role comes back.
            "role grant-cluster ann read log:closed",
            "role revoke-cluster ann log:closed",
            "role add old",
            "role grant-cluster old read log:closed",
            "role delete old",
            "role add old",
            "user grant ann old",
            "api put /v1/clusters/open/services/db/instances/one --data {}",
        ):
            center.ctl(command)
        # A clean stop flushes the state, so that it is loaded and not replayed.
        center.members[0].terminate()
        center.members[0].wait()
        center.start(0)
        center.client(tls=center.tls("root")).get("ready")
        center.ctl_flags = [flag.replace("client-root", "client-ann") for flag in center.ctl_flags]
        center.ctl("cluster create log:own")
        self.assertRaisesRegex(AssertionError, "lacks read access", center.ctl, "cluster show log:closed")
        removal = "api delete /v1/clusters/open/services/db/instances/one"
        self.assertRaisesRegex(AssertionError, "another user", center.ctl, removal)
