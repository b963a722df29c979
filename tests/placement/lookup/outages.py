"""The manual's recipes for CoreDNS, dnsmasq and HAProxy, during partitions and with large or named targets."""

import json
import sys
import time
import urllib.request
from functools import partial
from pathlib import Path
from unittest import TestCase

import client
from rig import BINARIES, BRIDGE, NODES, ROOT, AgentRig, Hosts, run, run_tests, until

SERVICE = "web.service.main.redis.placement.internal"
STALE_S = 15


def documented(start: str) -> str:
    """The block of docs/reference/lookup.md that begins with `start`, with this rig's addresses."""
    blocks = (block.partition("\n")[2] for block in (ROOT / "docs/reference/lookup.md").read_text().split("```")[1::2])
    return next(block for block in blocks if block.startswith(start)).replace("10.0.0.", "10.77.0.")


def dig(*arguments: str) -> list[str]:
    return run("dig", "+short", "+tries=1", *arguments).splitlines()


class Center(Hosts):
    """Three members on hosts of their own, and a service with instances at these addresses."""

    def __init__(self, directory: Path, addresses: list[str], *flags: str) -> None:
        super().__init__(directory)
        nodes = ",".join(f"{node}={self.host(node)}:8872" for node in NODES)
        command = [str(BINARIES / "placement-center"), f"--nodes={nodes}", "--cluster-token=a-token-for-tests-only"]
        command += ["--insecure-listen", "--dns-port=8853", "--dns-clusters=redis:main", *flags]
        for node in NODES:
            self.add_host(node)
            paths = [f"--data-path=host{node}/data", f"--log-path=host{node}/logs"]
            self.spawn_on(node, [*command, f"--node-id={node}", f"--addr={self.host(node)}", *paths])
        for node in NODES:
            ready = urllib.request.Request(f"http://{self.host(node)}:8971/readyz")
            until("a member", partial(urllib.request.urlopen, ready, timeout=10)).close()
        run(str(BINARIES / "placement-ctl"), f"--endpoint={self.host(1)}:8871", "cluster", "create", "redis:main")
        self.put("web", {})
        for number, address in enumerate(addresses):
            self.put(f"web/instances/{number}", {"address": address})

    def put(self, path: str, body: object) -> None:
        url = f"http://{self.host(1)}:8971/v1/clusters/redis:main/services/{path}"
        headers = {"content-type": "application/json"}
        request = urllib.request.Request(url, json.dumps(body).encode(), headers, method="PUT")
        urllib.request.urlopen(request, timeout=10).close()

    def start_forwarders(self) -> list[list[str]]:
        """Starts CoreDNS and dnsmasq, and returns the arguments with which dig asks each."""
        (self.directory / "Corefile").write_text(documented("placement.internal {"))
        (self.directory / "dnsmasq.conf").write_text(documented("server=/"))
        self.spawn("coredns", ["coredns", "-dns.port=5301"])
        self.spawn("dnsmasq", ["dnsmasq", "--no-daemon", "--no-resolv", "--port=5302", "--conf-file=dnsmasq.conf"])
        forwarders = [["@127.0.0.1", "-p", port] for port in ("5301", "5302")]
        for forwarder in forwarders:
            until("a forwarder", partial(dig, *forwarder, SERVICE))
        return forwarders


def coredns_passes_over_a_member_that_is_cut_off(directory: Path) -> None:
    rig = Center(directory, ["10.77.0.100:80"])
    coredns, _ = rig.start_forwarders()
    for peer in (1, 2):
        run("ip", "-n", "host3", "route", "add", "blackhole", rig.host(peer))
    for peer in (1, 2):
        until("the majority", partial(dig, f"@{rig.host(peer)}", "-p", "8853", SERVICE))
    for transport in ["+notcp", "+tcp"] * 30:
        assert dig(*coredns, transport, SERVICE) == ["10.77.0.100"]


def last_known_state_is_served_for_a_bounded_time(directory: Path) -> None:
    rig = Center(directory, ["10.77.0.100:80"], f"--dns-stale-ms={STALE_S}s")
    # The time must count from the loss of the quorum, even if no query came before.
    time.sleep(STALE_S)
    for node in (2, 3):
        rig.processes[node].kill()
    lost = time.monotonic()
    query = [f"@{rig.host(1)}", "-p", "8853", SERVICE]
    while time.monotonic() < lost + STALE_S / 2:
        assert dig(*query) == ["10.77.0.100"]
        time.sleep(0.5)
    time.sleep(STALE_S / 2)
    with TestCase().assertRaises(ChildProcessError):
        dig(*query)


def host_names_resolve_through_forwarders(directory: Path) -> None:
    (directory / "hosts").write_text("10.77.0.101 a.example\n10.77.0.102 b.example\n127.0.1.1 own.example\n")
    run("mount", "--bind", str(directory / "hosts"), "/etc/hosts")
    rig = Center(directory, ["a.example:80", "b.example:80", "own.example:80"])
    forwarders = rig.start_forwarders()
    for forwarder in forwarders:
        assert sorted(dig(*forwarder, SERVICE)) == ["10.77.0.101", "10.77.0.102"]
    (directory / "hosts").write_text("10.77.0.103 a.example b.example own.example\n")
    until("the new address", lambda: dig(*forwarders[0], SERVICE) == ["10.77.0.103"])


def members_are_the_name_servers_and_unknown_types_have_no_records(directory: Path) -> None:
    rig = Center(directory, ["10.77.0.100:80"])
    member = [f"@{rig.host(1)}", "-p", "8853"]
    assert "status: NOERROR" in run("dig", *member, SERVICE, "TYPE65280")
    until("three name servers", lambda: len(dig(*member, "placement.internal", "NS")) == len(NODES))
    assert sorted(dig(*member, *dig(*member, "placement.internal", "NS"))) == [rig.host(node) for node in NODES]


def haproxy_sees_every_instance_and_others_get_small_datagrams(directory: Path) -> None:
    addresses = [f"10.77.0.{100 + number}:80" for number in range(30)]
    rig = Center(directory, addresses, f"--dns-trusted-networks={BRIDGE}/32")
    statistics = "listen stats\n mode http\n bind 127.0.0.1:9000\n stats uri /\n stats show-legends\n"
    (directory / "haproxy.cfg").write_text(documented("resolvers ") + statistics)
    rig.spawn("haproxy", ["haproxy", "-f", "haproxy.cfg"])

    def sees_all() -> bool:
        with urllib.request.urlopen("http://127.0.0.1:9000/;csv", timeout=10) as response:
            return set(addresses) <= set(response.read().decode().split(","))

    until("all instances", sees_all)
    for _ in range(10):
        time.sleep(0.5)
        assert sees_all()
    query = ["dig", f"@{rig.host(1)}", "-p", "8853", "+bufsize=8192", "+ignore", SERVICE, "SRV"]
    assert int(run("ip", "netns", "exec", "host2", *query).partition("rcvd: ")[2]) <= 1232


def haproxy_prefers_a_leased_role_to_a_kept_one(directory: Path) -> None:
    rig = AgentRig(directory, "keep_roles = true\n")
    recipe = (ROOT / "example/postgres/haproxy.cfg").read_text()
    (directory / "haproxy.cfg").write_text(recipe.replace("/db/", "/cache/").replace(":5432", ":6379"))
    rig.spawn("haproxy", ["haproxy", "-f", "haproxy.cfg"])
    lasting = client.connect("127.0.0.1:5000")
    until("a write", lambda: lasting.set("before", "x"))
    old = rig.primary()
    run("ip", "-n", f"host{old}", "rule", "add", "dport", "8871", "blackhole")
    run("ip", "rule", "add", "to", rig.host(old), "sport", "8871", "blackhole")
    # A connection that is opened while the old primary is the only choice must move too.
    until("a successor", lambda: lasting.ping() and rig.shard()["leader"] not in (old, None))
    new = rig.local(rig.primary())
    until("the move", lambda: lasting.info("server")["run_id"] == new.info("server")["run_id"])
    assert rig.local(old).info("replication")["role"] == "master", "it has kept its role"
    for number in range(50):
        assert client.connect("127.0.0.1:5000").set(f"key{number}", "x") and new.get(f"key{number}")

    logged = len((directory / "haproxy.out").read_text())
    rig.processes[old].kill()
    rig.center.kill()
    until("the end of every lease", lambda: "Running on backup" in (directory / "haproxy.out").read_text()[logged:])
    until("a write to the kept role", lambda: lasting.set("kept", "x") and new.get("kept"))


ALL = (
    coredns_passes_over_a_member_that_is_cut_off,
    last_known_state_is_served_for_a_bounded_time,
    host_names_resolve_through_forwarders,
    members_are_the_name_servers_and_unknown_types_have_no_records,
    haproxy_sees_every_instance_and_others_get_small_datagrams,
    haproxy_prefers_a_leased_role_to_a_kept_one,
)
TESTS = {test.__name__: test for test in ALL}

if __name__ == "__main__":
    sys.exit(run_tests(list(TESTS), lambda name, directory: TESTS[name](directory)))
