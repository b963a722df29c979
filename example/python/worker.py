"""A worker for assignment groups. For each shard that it owns, it prints a line ten times a second."""

import argparse
import os
import sys
import threading
import time

from placement_client import Client, Error, Shard, Worker

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--center", default="127.0.0.1:8871", help="gRPC addresses of the members, with commas")
parser.add_argument("--cluster", default="worker:main", metavar="KIND:NAME")
parser.add_argument("--node", type=int, help="this worker's id, from 1; by default the center chooses one")
arguments = parser.parse_args()


def work(shard: Shard) -> None:
    """Pass the epoch to other systems as a fencing token."""
    while not shard.stopping.wait(0.1):
        started = time.clock_gettime(time.CLOCK_BOOTTIME)
        if shard.is_held():
            # One write, so that the lines of workers that share a file cannot interleave.
            os.write(sys.stdout.fileno(), f"{started:.6f} {shard} {shard.epoch} {worker.node}\n".encode())


def start(shard: Shard) -> None:
    shard.data = threading.Thread(target=work, args=[shard])
    shard.data.start()


def stop(shard: Shard) -> None:
    shard.data.join()


try:
    with Client(arguments.center, cluster=arguments.cluster) as client:
        worker = Worker(client, arguments.node, start, stop)
        worker.run()
except Error as error:
    sys.exit(str(error))
