"""The package's life from its installation to its purge, on each layout of disks."""

import unittest

from machines import DIRECTORIES, Machine
from manual import blocks, quoted, section

CONF = "/etc/placement-center/placement-center.toml"
DATA, LOGS, BACKUPS = DIRECTORIES
UNITS = "placement-center placement-agent@jobs"
AGENT = """
center = ["127.0.0.1:8871"]
cluster = "worker:main"
node = 1
data = "/var/lib/placement-agent/jobs"
program = { command = ["sleep", "infinity"], per_shard = true }
"""


class Life(unittest.TestCase):
    def setUp(self) -> None:
        self.machine = Machine(self)

    def await_service(self) -> None:
        self.machine.until("placement-ctl kv get color | grep -x blue; pgrep --uid placement-agent --exact sleep")

    def live(self, data: str = DATA) -> None:
        """Takes the installed package through a start, an upgrade, a reboot, a removal and a purge."""
        machine = self.machine
        machine.write(CONF, f'data_path = "{data}"\nlog.log_path = "{LOGS}"\nbackup.path = "{BACKUPS}"\n')
        machine.write("/etc/placement-agent/jobs.toml", AGENT)
        machine.run("cd /; " + quoted(section("getting-started/install", "The Debian package"), "runuser"))
        machine.run(f"systemctl enable --now {UNITS}")
        machine.until("placement-ctl kv put color blue; placement-ctl group create jobs --shards 1 --mode assignment")
        machine.until(f"ls {BACKUPS}/*.snap")
        self.await_service()

        processes = f"systemctl show --property=MainPID {UNITS}"
        before = machine.run(processes)
        machine.install()
        self.assertEqual(machine.run(processes), before, "an upgrade restarts nothing")
        machine.run(f"systemctl restart {UNITS}")
        self.await_service()
        machine.reboot()
        self.await_service()

        machine.run("dpkg --remove placement-center; ! pgrep --uid placement-center,placement-agent")
        self.assertEqual(machine.run("find /etc/systemd/system -type l -name 'placement-*'"), "")
        machine.install()
        machine.run(f"systemctl start {UNITS}")
        self.await_service()

        machine.run(f"dpkg --purge placement-center; ls {BACKUPS}/*.snap /var/lib/placement-agent/jobs/*")
        self.assertEqual(machine.run(f"find /etc /var -type f | grep -E '^({DATA}|{LOGS}|{CONF})' || true"), "")

    def test_one_disk_from_the_last_release(self) -> None:
        self.machine.install("old")
        self.live()
        self.machine.run(f"[[ ! -e {DATA} && ! -e {LOGS} ]]")

    def test_each_directory_is_a_mount_point(self) -> None:
        for directory in *DIRECTORIES, "/var/lib/placement-agent":
            self.machine.add_disk(directory)
        self.machine.install()
        self.live()
        self.machine.run(f"ls {DATA}/lost+found")

    def test_disk_below_the_state_directory(self) -> None:
        self.machine.install()
        self.machine.add_disk(f"{DATA}/data")
        self.machine.run(f"chown placement-center: {DATA}/data")
        self.live(f"{DATA}/data")

    def test_disk_at_another_path(self) -> None:
        self.machine.install()
        self.machine.add_disk("/srv/center")
        self.machine.run(blocks(section("getting-started/install", "A separate disk"))[0])
        self.live("/srv/center/data")
        self.machine.run("ls /srv/center/data/identity")
