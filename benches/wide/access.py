"""Users, roles and logins."""

import functools
from typing import Any

from placement_client import Client

from .measure import ETCD, Floor, Scene, in_gateway
from .servers import Site, expect, prefix_range

PASSWORD = "a-long-password"


class Access(Site):
    """As many users as the role `readers` has permissions."""

    def fill(self) -> None:
        self.prefixes = [f"{name}/".encode() for name in self.names("team-", self.size)]
        self.call("Auth/RoleAdd", name="readers")
        grants = ({"name": "readers", "perm": prefix_range(prefix)} for prefix in self.prefixes)
        self.call_each("Auth/RoleGrantPermission", grants)
        users = ({"name": name, "options": {"no_password": True}} for name in self.names("user-", self.size))
        self.call_each("Auth/UserAdd", users)


def add_user(_site: Access, send: Any) -> None:
    send("Auth/UserAdd", name="guest", options={"no_password": True})
    # Deleting fails unless the user exists.
    send("Auth/UserDelete", name="guest")


def grant(_site: Access, send: Any) -> None:
    send("Auth/RoleGrantPermission", name="readers", perm={"key": b"more"})
    # Revoking fails unless the role has the permission.
    send("Auth/RoleRevokePermission", role="readers", key=b"more")


def list_users(site: Access, send: Any) -> None:
    expect(len(send("Auth/UserList").users), site.size)


def show_role(site: Access, send: Any) -> None:
    expect(len(send("Auth/RoleGet", role="readers").perm), site.size)


def rest_add_user(site: Access) -> None:
    site.rest("POST", "/v1/users", {"name": "guest"})
    expect(bool(site.rest("DELETE", "/v1/users/guest")["deleted"]))


def rest_grant(site: Access) -> None:
    site.rest("PUT", "/v1/roles/readers/permissions?access=read&key=more")
    expect(site.rest("DELETE", "/v1/roles/readers/permissions?key=more")["name"], "readers")


def ctl_add_user(site: Access) -> None:
    site.ctl("user add guest --no-password", "guest")
    site.ctl("user delete guest", "guest")


CTL_USERS = Floor[Access]("etcdctl", lambda s: s.etcdctl("user list", "user-", s.size), "etcd")
CTL_ROLE = Floor[Access]("etcdctl", lambda s: s.etcdctl("role get readers", "(prefix team-", s.size), "etcd")

access = Scene("access", Access, 500, "users, and permissions of a role")
access.add_etcd("list_users", list_users)
access.add_etcd("show_role", show_role)
access.add("rest/list_users", lambda s: s.rest_list("/v1/users", "users", s.size), in_gateway(list_users))
access.add("rest/show_role", lambda s: s.rest_list("/v1/roles/readers", "permissions", s.size), in_gateway(show_role))
access.add("ctl/list_users", lambda s: s.ctl("user list", "user-", s.size), CTL_USERS)
access.add("ctl/show_role", lambda s: s.ctl("role show readers", "readers", s.size), CTL_ROLE)
access.add_etcd("add_delete_user", add_user)
access.add_etcd("grant_revoke", grant)
access.add("rest/add_delete_user", rest_add_user, in_gateway(add_user))
access.add("rest/grant_revoke", rest_grant, in_gateway(grant))
access.add("ctl/add_delete_user", ctl_add_user)


class Logins(Access):
    """Authentication is enabled, and requests come from a user with the role `readers`."""

    def fill(self) -> None:
        super().fill()
        self.key = f"{self.random.choice(self.prefixes).decode()}key"
        self.call("KV/Put", key=self.key.encode(), value=b"value")
        self.call("Auth/RoleAdd", name="root")
        for user, role in ("root", "root"), ("ann", "readers"):
            self.call("Auth/UserAdd", name=user, password=PASSWORD)
            self.call("Auth/UserGrantRole", user=user, role=role)
        self.call("Auth/AuthEnable")
        self.headers["token"] = self.call("Auth/Authenticate", name="ann", password=PASSWORD).token

    @functools.cached_property
    def client(self) -> Client:
        return self.center.client(user="ann", password=PASSWORD)


def log_in(_site: Logins, send: Any) -> None:
    expect(bool(send("Auth/Authenticate", name="ann", password=PASSWORD).token))


def rest_log_in(site: Logins) -> None:
    expect(bool(site.rest("POST", "/v1/login", {"name": "ann", "password": PASSWORD})["token"]))


def get(site: Logins, send: Any) -> None:
    expect(send("KV/Range", key=site.key.encode()).kvs[0].value, b"value")


GET = Floor[Logins]("etcd's Range", lambda s: get(s, s.call), "etcd")
CTL_GET = Floor[Logins]("etcdctl", lambda s: s.etcdctl(f"--user ann:{PASSWORD} get {s.key}", "value"), "etcd")

logins = Scene("logins", Logins, 500, "users, and permissions of the caller")
logins.add("etcd/log_in", lambda s: log_in(s, s.call), ETCD)
logins.add("rest/log_in", rest_log_in, in_gateway(log_in))
logins.add_etcd("get", get)
logins.add("grpc/get", lambda s: expect(s.call("KvService/Get", key=s.key.encode()).item.value, b"value"), GET)
logins.add("rest/get", lambda s: expect(s.rest("GET", f"/v1/kv/{s.key}")["value"], "value"), in_gateway(get))
logins.add("python/get", lambda s: expect((item := s.client.get(s.key)) and item.value, b"value"), GET)
logins.add("ctl/get", lambda s: s.ctl(f"--user ann:{PASSWORD} kv get {s.key}", "value"), CTL_GET)

SCENES: list[Scene[Any]] = [access, logins]
