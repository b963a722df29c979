"""An elastic group on a real broker."""

import subprocess
import unittest

from center import BINARIES, PORTS, Center, fetch, try_fetch, until
from placement_client import Client, NewGroup, RefusedError

SHOW = "consumer show --cluster tiny:main orders"


class Elastic(unittest.TestCase):
    def test_lookups_and_consumers_follow_a_split(self) -> None:
        center = Center(self)
        address = f"127.0.0.1:{next(PORTS)}"
        flags = [f"--center={center.endpoints[0]}", f"--listen={address}", f"--replication=127.0.0.1:{next(PORTS)}"]
        command = [f"{BINARIES}/examples/tiny_broker", "--node=1", f"--data={center.directory}/broker", *flags]
        self.addCleanup(self.enterContext(subprocess.Popen(command, stderr=subprocess.DEVNULL)).kill)
        api = f"http://127.0.0.1:{center.http[0]}/v1/clusters/tiny:main"
        until("the broker", lambda: (try_fetch(f"{api}/nodes/1") or {}).get("state") == "serving")
        client = self.enterContext(Client(center.endpoints[0], cluster="tiny:main"))
        self.assertEqual(client.groups.create(NewGroup("orders", 1, elastic=True, replicas=1)).open_shards, (0,))
        self.assertEqual(client.locate("orders", "a").shard, 0)
        until("the shard", lambda: try_fetch(f"http://{address}/orders/0"))
        fetch(f"http://{address}/orders?key=a", "a record")

        client.groups.reshard("orders", [0], 3)
        until("the children", lambda: client.locate("orders", "a").shard)
        for key in "abcdefghij":
            expected = fetch(f"{api}/groups/orders/locate?key={key}")["number"]
            self.assertEqual(client.locate("orders", key).shard, expected)
        self.assertRaisesRegex(RefusedError, "no open shard", client.locate_shard, "orders", 0)
        until("the end", lambda: fetch(f"http://{address}/orders/0").get("sealed"))

        consumer = self.enterContext(client.consume("orders", "billing"))
        [parent] = consumer.poll()
        self.assertEqual((parent.number, parent.end), (0, 1))
        parent.commit(1)
        until("their turn", lambda: [shard.number for shard in consumer.poll()] == [1, 2, 3])

        consumer.poll()[0].commit(500)
        client.groups.reshard("orders", [1], 1)
        until("the seal", lambda: center.show(f"{SHOW} billing")["shards"][1]["state"] == "finished")
        self.assertIsNone(center.show(f"{SHOW} billing")["shards"][1]["lag"])
