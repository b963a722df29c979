"""The arithmetic of a worker's lease, on a simulated clock."""

import time
import unittest
from unittest import mock

from placement_client._pb.placement.v1.placement_pb2 import HeartbeatResponse
from placement_client._worker_lease import WorkerLease


class Arithmetic(unittest.TestCase):
    def setUp(self) -> None:
        self.clocks = {time.CLOCK_BOOTTIME: 0.0}
        fake_time = self.enterContext(mock.patch("placement_client._runtime.time", wraps=time))
        fake_time.CLOCK_BOOTTIME = time.CLOCK_BOOTTIME
        fake_time.clock_gettime = self.clocks.get
        self.lease = WorkerLease()
        self.renew(3000)

    def renew(self, lease_ms: int) -> None:
        self.lease.renew(self.clocks[time.CLOCK_BOOTTIME], HeartbeatResponse(lease_ms=lease_ms, drift_ms=500))

    def is_valid_at(self, seconds: float) -> bool:
        self.clocks[time.CLOCK_BOOTTIME] = seconds
        return self.lease.period() is not None

    def test_lease_expires_while_the_machine_is_suspended(self) -> None:
        period = self.lease.period()
        self.assertTrue(self.is_valid_at(2.4))
        self.assertFalse(self.is_valid_at(2.5))
        self.renew(3000)
        self.assertNotIn(self.lease.period(), (None, period))

    def test_lease_below_the_drift_neither_extends_nor_ends_it(self) -> None:
        self.assertTrue(self.is_valid_at(2.4))
        self.renew(499)
        self.assertTrue(self.is_valid_at(2.4))
        self.assertFalse(self.is_valid_at(2.5))

    def test_lease_of_zero_ends_it_and_is_not_kept(self) -> None:
        self.renew(0)
        self.lease.keep(3, unanswered=3)
        self.assertFalse(self.is_valid_at(0))

    def test_expired_lease_is_kept_only_after_the_center_had_time_to_respond(self) -> None:
        self.assertFalse(self.is_valid_at(10))
        self.lease.keep(3, unanswered=2)
        self.assertFalse(self.is_valid_at(10))
        self.lease.keep(3, unanswered=3)
        self.assertTrue(self.is_valid_at(12))
