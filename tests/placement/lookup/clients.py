"""Unmodified clients find the new leader after a kill: by DNS, through HAProxy, and by `placement-ctl locate`."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from faults import BIN, Postgres
from rig import BINARIES, BRIDGE, NODES, ROOT, AgentRig, Agents, Writer, isolated, run, until


def fail_over(rig: Agents, write: Callable[[str], object]) -> None:
    """Kills the leader's agent, and prints how long after the election a write succeeds."""
    writer = Writer("key", write)
    until("a write", lambda: writer.written)
    table = rig.request(f"groups/{rig.GROUP}/leaders")
    old = table["leaders"][0]["leader"]
    rig.processes[old].kill()
    for _ in range(100):
        table = rig.request(f"groups/{rig.GROUP}/leaders?after={table['revision']}&wait_ms=1000")
        if any(it["number"] == 0 and it["leader"] not in (old, None) for it in table["leaders"]):
            break
    else:
        raise TimeoutError("no election")
    elected = time.monotonic()
    first = until("a write to the new leader", lambda: writer.times_after(elected))[0]
    writer.stop()
    print(f"    first write {first - elected:.2f} s after the election")


def redis_by_dns(directory: Path) -> None:
    rig = AgentRig(directory)
    (directory / "resolv.conf").write_text(f"nameserver {BRIDGE}\n")
    # /etc/resolv.conf may be a link into /run, which the rig has emptied.
    target = Path("/etc/resolv.conf").resolve()
    if not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        target.touch()
    run("mount", "--bind", str(directory / "resolv.conf"), str(target))
    in_sync = "0.cache.isr.demo.redis.placement.internal"
    assert len(run("dig", "+short", in_sync).split()) == 3
    name = in_sync.replace("isr", "leader")
    fail_over(rig, lambda key: run("timeout", "1", "redis-cli", "-e", "-h", name, "set", key, "x"))
    expected = {f"10.77.0.{node}" for node, agent in rig.processes.items() if agent.poll() is None}
    assert set(run("dig", "+short", "+tcp", in_sync).split()) == expected


def postgres_through_haproxy(directory: Path) -> None:
    rig = Postgres(directory)
    rig.spawn("haproxy", ["haproxy", "-f", "example/haproxy.cfg"])
    psql = ["timeout", "5", str(BIN / "psql"), "-XAtq", "host=127.0.0.1 port=5000 user=postgres", "-c"]
    fail_over(rig, lambda key: run(*psql, f"INSERT INTO rows VALUES ('{key}')"))
    assert {run(*psql, "SELECT inet_server_addr()").strip() for _ in range(8)} == {f"10.77.0.{rig.leader()}"}


class Mosquitto(Agents):
    EXAMPLE, GROUP, PORT = "mqtt", "topics", "20000-20999"

    def __init__(self, directory: Path, shards: int) -> None:
        super().__init__(directory)
        for node in NODES:
            self.add(node, f"rack{node}")
        until("the brokers", lambda: [it["state"] for it in self.request("nodes")["nodes"]] == ["serving"] * 3)
        self.ctl("group", "create", "topics", f"--shards={shards}", "--mode=assignment")
        until("the addresses", lambda: all(it["address"] for it in self.request("groups/topics/leaders")["leaders"]))


def mosquitto_by_locate(directory: Path) -> None:
    rig = Mosquitto(directory, 6)
    os.environ.update(CTL=str(BINARIES / "placement-ctl"), PLACEMENT_CTL_ENDPOINT=f"{BRIDGE}:8871")
    topic = next(f"t/{n}" for n in range(1000) if rig.request(f"groups/topics/locate?key=t/{n}")["number"] == 0)
    client = str(rig.example / "client.sh")
    subscriber = rig.spawn("subscriber", [client, "sub", topic])

    def is_delivered(text: str) -> bool:
        run(client, "pub", topic, "-q", "1", "-m", text)
        return text in (directory / "subscriber.out").read_text()

    until("a delivery", lambda: is_delivered("before"))
    fail_over(rig, is_delivered)
    until("a delivery by the new leader", lambda: is_delivered("after"))
    assert rig.spawn("mistaken", [client, "sub", topic, "--no-such-flag"]).wait(30) == 1
    rig.ctl("group", "delete", "topics")
    assert subscriber.wait(30) == 3


def dig_agrees_with_shard_list(directory: Path) -> None:
    rig = Mosquitto(directory, 1000)
    shards = json.loads(rig.ctl("shard", "list", "--output=json"))["shards"]
    assert len({it["address"] for it in shards}) == 1000
    names = [f"{it['shard'].split('/')[1]}.topics.leader.demo.mqtt.placement.internal" for it in shards]
    (directory / "queries").write_text("".join(f"{name} A\n{name} SRV\n" for name in names))
    lines = run("dig", f"@{BRIDGE}", "+short", "-f", str(directory / "queries")).splitlines()
    found = [f"{host}:{service.split()[2]}" for host, service in zip(lines[::2], lines[1::2], strict=True)]
    assert found == [it["address"] for it in shards]


def go_code_is_generated(directory: Path) -> None:
    root = ROOT / "src/protocol/proto"
    protos = [str(it) for it in root.rglob("*.proto")]
    run("protoc", f"-I{root}", f"--go_out={directory}", *protos)
    assert len(list(directory.rglob("*.pb.go"))) == len(protos) > 0


ALL = (redis_by_dns, postgres_through_haproxy, mosquitto_by_locate, dig_agrees_with_shard_list, go_code_is_generated)
TESTS = {test.__name__: test for test in ALL}


def main(arguments: list[str]) -> int:
    if arguments[:1] == ["--inside"]:
        TESTS[arguments[1]](Path(arguments[2]))
        return 0
    status = 0
    for name in arguments or TESTS:
        print(name, flush=True)
        directory = Path(tempfile.mkdtemp(prefix="lookup-"))
        directory.chmod(0o755)
        if subprocess.call(isolated([sys.executable, __file__, "--inside", name, str(directory)])) == 0:
            print("    ok")
            shutil.rmtree(directory)
        else:
            print(f"    FAILED; see {directory}")
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
