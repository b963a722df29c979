"""The agent's unit, with a program whose data a kill would delete, and with one that forks."""

import unittest

from machines import Machine
from manual import configure_redis

KEYS = 1000
FORKING = """
center = ["127.0.0.1:8871"]
cluster = "worker:main"
program = { command = ["sh", "-c", "trap '' TERM; setsid sh -c 'sleep infinity & wait' & wait"], per_shard = true }
"""


class AgentUnit(unittest.TestCase):
    def setUp(self) -> None:
        self.machine = Machine(self)
        self.machine.install()
        self.machine.run("systemctl enable --now placement-center")

    def start_redis(self, lines: str) -> None:
        self.machine.run(f"cat >>/etc/redis/redis.conf <<'END'\n{lines}\nEND")
        configure_redis([self.machine], has_tls=False)
        self.machine.run("systemctl enable --now placement-agent@redis")
        self.machine.until("placement-ctl group create mymaster --shards 1 --replicas 1")

    def write_keys(self, value: str) -> None:
        self.machine.until(f"redis-cli mset $(seq -f '%g {value}' {KEYS}) | grep -x OK")

    def assert_keys(self, value: str) -> None:
        self.machine.until("redis-cli ping | grep PONG")
        self.assertEqual(self.machine.run(f"redis-cli mget $(seq {KEYS})").split().count(value), KEYS)

    def test_redis_saves_however_the_agent_ends(self) -> None:
        # A save takes half a second.
        self.start_redis('save ""\nrdb-key-save-delay 500')
        kill = "systemctl kill --kill-whom=main --signal=KILL placement-agent@redis"
        restart = "systemctl restart placement-agent@redis"
        for value, ending in {"killed": kill, "restarted": restart, "both": f"{kill}; {restart}"}.items():
            self.write_keys(value)
            server = self.machine.run("pidof redis-server")
            self.machine.run(ending)
            self.machine.until(f"! kill -0 {server}")
            self.assert_keys(value)
        for value, ending in {"rebooted": "true", "killed-at-shutdown": kill}.items():
            self.write_keys(value)
            self.machine.run(ending)
            self.machine.reboot()
            self.assert_keys(value)

    def test_debians_socket_works_after_a_reboot(self) -> None:
        self.start_redis(self.machine.run("sed -n 's/^# unixsocket/unixsocket/p' /etc/redis/redis.conf"))
        self.machine.reboot()
        self.machine.until("redis-cli -s /run/redis/redis-server.sock set color blue | grep -x OK")

    def test_no_process_outlives_agent_and_guard(self) -> None:
        machine = self.machine
        machine.write("/etc/placement-agent/jobs.toml", FORKING)
        machine.run("systemctl start placement-agent@jobs")
        machine.until("placement-ctl group create jobs --shards 1 --mode assignment")
        others = machine.run("pidof placement-center redis-server")
        for victims in "$guard $agent", "$agent":
            child = machine.until("pidof sleep")
            # Paused, neither can clean up after the other.
            machine.run(f"""
                agent=$(systemctl show --value --property=MainPID placement-agent@jobs); guard=$(pgrep --parent $agent)
                kill -STOP $agent $guard; kill -KILL {victims}
            """)
            machine.until(f"! kill -0 {child}")
        machine.until("pidof sleep")
        self.assertEqual(machine.run("pidof placement-center redis-server"), others)
