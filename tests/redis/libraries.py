"""Applications that use the Sentinel modes of real client libraries, each in a process of its own.

A program's argument is a JSON object: the fields of `Usage`, `sentinels`, and the login and TLS options of redis-py.
Each line of its input is a JSON list of commands. It answers with a line that has their `results`, or an `error`.
With a `channel` it subscribes instead, and prints each message. Run as a script, this file is the program of redis-py.
"""

import contextlib
import json
import subprocess
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from redis import RedisError
from redis.sentinel import Sentinel

import client
from managed import TOOLS, Managed

SOURCES = Path(__file__).parent / "clients"
# Beside the packages that it imports.
JAVASCRIPT = ["node", str(TOOLS / "redis-clients/client.js")]
LIBRARIES = {
    "redis-py": [sys.executable, __file__],
    "ioredis": JAVASCRIPT,
    "node-redis": JAVASCRIPT,
    "predis": ["php", str(SOURCES / "client.php")],
    "redis-rb": ["ruby", str(SOURCES / "client.rb")],
}
WITH_TLS = ("redis-py", "ioredis", "node-redis")
WAIT_MS = 400
RETRY_S = 0.1


@dataclass
class Usage:
    library: str
    timeout_s: float = 1
    protocol: int = 2
    """Predis and redis-rb ignore it."""
    reads_replicas: bool = False
    channel: str | None = None


class Application:
    def __init__(self, rig: Managed, usage: Usage) -> None:
        options = asdict(usage) | {"sentinels": rig.sentinels} | rig.setup.login() | rig.tls_options()
        with (rig.directory / f"{usage.library}.out").open("ab") as errors:
            self.process = subprocess.Popen(
                [*LIBRARIES[usage.library], json.dumps(options)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
            )

    def receive(self) -> Any:
        """The next answer or message. It waits for as long as the library does."""
        assert self.process.stdout
        if not (line := self.process.stdout.readline()):
            raise BrokenPipeError("the application has exited")
        return json.loads(line)

    def call(self, *commands: str) -> Any:
        print(json.dumps([command.split() for command in commands]), file=self.process.stdin, flush=True)
        answer = self.receive()
        if "error" in answer:
            raise RedisError(answer["error"])
        return answer["results"]

    def set(self, key: str) -> None:
        self.call(f"SET {key} x")

    def set_confirmed(self, key: str) -> None:
        # A library may repeat only the unanswered `WAIT` on the next primary, where it confirms nothing.
        if not all(self.call(f"SET {key} x", f"WAIT 1 {WAIT_MS}", f"EXISTS {key}")):
            raise client.UnconfirmedError

    def stop(self) -> None:
        """Also ends a call that hangs."""
        assert self.process.poll() is None, f"{self.process.args!r} has crashed"
        self.process.kill()


def run_redis_py(options: dict[str, Any]) -> None:
    timeout_s = options["timeout_s"]
    transport = {key: value for key, value in options.items() if key.startswith(("ssl", "protocol"))}
    transport |= {"socket_timeout": timeout_s, "socket_connect_timeout": timeout_s, "retry": client.NO_RETRY}
    login = {key: options.get(key) for key in ("username", "password")}
    sentinel: Any = Sentinel
    discovery = sentinel(options["sentinels"], sentinel_kwargs=transport, decode_responses=True, **transport, **login)
    redis = (discovery.slave_for if options["reads_replicas"] else discovery.master_for)("cache")
    while options["channel"]:
        with contextlib.suppress(RedisError), redis.pubsub() as subscription:
            subscription.subscribe(options["channel"])
            while event := subscription.get_message(timeout=timeout_s):
                if event["type"] == "message":
                    print(json.dumps(event["data"]), flush=True)
        time.sleep(RETRY_S)
    for line in sys.stdin:
        pipeline = redis.pipeline(transaction=False)
        for words in json.loads(line):
            pipeline.execute_command(*words)
        try:
            answer = {"results": pipeline.execute()}
        except (OSError, RedisError) as error:
            answer = {"error": str(error)}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    run_redis_py(json.loads(sys.argv[1]))
