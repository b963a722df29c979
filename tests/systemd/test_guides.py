"""The guides, one after the other, on three machines that run both the center and Redis."""

import re
import unittest

from machines import DIRECTORIES, Machine
from manual import blocks, commands, configure_redis, follow, quoted, section

PRODUCTION = section("guides/production", "Production set-up")
PRODUCTION_COMMANDS_MAX = 16
QUERY = "curl --silent --get http://127.0.0.1:9090/api/v1/query --data-urlencode query="


class Guides(unittest.TestCase):
    def setUp(self) -> None:
        self.machines = [Machine(self, number) for number in (1, 2, 3)]
        self.first, self.second, self.third = self.machines
        for directory in DIRECTORIES:
            self.second.add_disk(directory)
        follow(PRODUCTION, self.machines)
        self.await_health("worker:shop")

    def await_health(self, cluster: str) -> None:
        self.first.until("[[ $(placement-ctl member list | grep -cE ' (leader|voter) ') == 3 ]]")
        for machine in self.machines:
            machine.until("curl --silent --fail http://127.0.0.1:8973/readyz")
        self.first.until(f"placement-ctl cluster health {cluster} --check")

    def await_color(self, color: str) -> None:
        self.await_health("redis:main")
        for machine in self.machines:
            machine.until(f"redis-cli get color | grep -x {color}")

    def test_production_has_users_backups_and_alerts(self) -> None:
        self.assertLessEqual(len(commands("".join(blocks(PRODUCTION)))), PRODUCTION_COMMANDS_MAX)
        as_shop = "placement-ctl --cert certs/client-shop.crt --key certs/client-shop.key"
        self.first.until(f"{as_shop} cluster health -o json | grep '\"writable\": 4'")
        self.first.run(f"{as_shop} user list 2>&1 | grep 'permission denied'")
        as_other_agent = "runuser -u placement-agent --"
        self.first.run(f"{as_other_agent} cat /etc/placement-agent/shop/client-shop.key 2>&1 | grep denied")
        self.first.run("unset PLACEMENT_CTL_{CERT,KEY}; placement-ctl member list 2>&1 | grep certificate")
        for machine in self.machines:
            machine.until("ls /var/backups/placement-center/prod-*.snap")
        self.first.until(f"{QUERY}'sum(placement_cluster_health_known)' | grep '\"3\"'")
        self.first.run(quoted(PRODUCTION, "systemctl stop"))
        for alert in "PlacementShardsUnavailable", "PlacementClusterProblem":
            self.first.until(f"{QUERY}ALERTS | grep {alert}")

    def test_address_that_arrives_after_the_boot(self) -> None:
        self.first.run("systemctl mask systemd-networkd")
        self.first.reboot()
        self.first.until("journalctl --boot --unit=placement-center | grep 'must lead to this server'")
        self.first.run("systemctl unmask systemd-networkd; systemctl start systemd-networkd")
        self.await_health("worker:shop")

    def test_restore_and_loss_of_quorum(self) -> None:
        self.first.run("placement-ctl kv put color blue; placement-ctl snapshot save backup.snap")
        self.first.run("placement-ctl kv put color red")
        restore = section("guides/backup", "Restore the production set-up")
        follow(restore, self.machines)
        self.await_health("worker:shop")
        self.assertEqual(self.first.run("placement-ctl kv get color"), "blue")

        self.second.run("systemctl stop placement-center")
        for machine in self.first, self.third:
            machine.run(blocks(restore)[0])
        check = quoted(section("getting-started/install", "The Debian package"), "runuser")
        self.assertIn("/etc/placement-center/log4rs.yaml", self.second.run(check))
        self.second.run(quoted(section("guides/backup", "Loss of quorum"), "runuser") + " &>forced &")
        self.second.until("cat forced; grep ' serving: ' forced")
        self.second.run("kill -INT $(pidof placement-center)")
        self.second.until("! pidof placement-center")
        for machine in self.machines:
            machine.run("systemctl start placement-center")
        self.await_health("worker:shop")
        self.assertEqual(self.first.run("placement-ctl kv get color"), "blue")

    def test_redis_through_reboots_and_a_restore(self) -> None:
        configure_redis(self.machines, has_tls=True)
        start = section("guides/redis", "Start it")
        follow(start, self.machines)
        for command, output in re.findall(r"\$ (.*)\n([^$]*)", blocks(start, "console")[-1]):
            self.first.until(f"[[ $({command}) == '{output.strip()}' ]]")
        self.await_color("blue")

        reboot = section("guides/maintenance", "Reboot a host")
        before, after = blocks(reboot.replace("placement-ctl", "placement-ctl --cluster redis:main"))
        self.first.run(before)
        self.second.reboot()
        self.first.run(after)
        self.await_color("blue")

        for machine in self.machines:
            machine.halt()
        for machine in self.machines:
            machine.boot()
        self.await_color("blue")
        # The production guide's agent has had to read its files again.
        self.first.until("pgrep --uid agent-shop --exact sleep")
        self.restore_redis()
        self.await_color("blue")

    def restore_redis(self) -> None:
        restore = section("guides/redis", "Restore a snapshot")
        self.first.run(quoted(restore, "redis-cli").replace("HOST", "10.0.0.11"))
        self.first.run(quoted(restore, "placement-ctl"))
        for machine in self.machines:
            machine.until("redis-cli dbsize | grep -x 0")
        self.first.run("systemctl stop placement-agent@redis; install -o redis backup.rdb /var/lib/redis/dump.rdb")
        start, adopt = blocks(section("guides/sentinel", "Start the agents and adopt the data"))
        self.first.run(start)
        self.first.until("[[ $(placement-ctl --cluster redis:main broker list | grep -c serving) == 3 ]]")
        self.first.run(adopt)
