"""A sharded FastAPI service that counts requests by key. Start it any number of times; it needs fastapi and uvicorn.

Any instance accepts GET /count/KEY, and redirects to the owner of the key's shard. The counts are in memory, so they
start again when a shard moves.
"""

import argparse
import asyncio
import contextlib
import socket
import sys
from collections import Counter
from collections.abc import Iterator
from http import HTTPStatus
from urllib.parse import quote

import uvicorn
from fastapi import FastAPI, HTTPException, Response
from fastapi.responses import JSONResponse, RedirectResponse

from placement_client import AsyncWorker, Client, Error, Shard

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--center", default="127.0.0.1:8871", help="gRPC addresses of the members, with commas")
parser.add_argument("--cluster", default="worker:main", metavar="KIND:NAME")
parser.add_argument("--group", default="jobs", help="the assignment group")
parser.add_argument("--host", default="127.0.0.1", help="the address at which clients reach this instance")
parser.add_argument("--port", type=int, default=0, help="by default, a free one")
arguments = parser.parse_args()

app = FastAPI()
owned: dict[tuple[str, int], Shard] = {}


async def own(shard: Shard) -> None:
    """Load the shard's state before it enters `owned`, and save it in `finally`, which the next owner waits for."""
    shard.data = Counter()
    owned[shard.group, shard.number] = shard
    try:
        await asyncio.Future()
    finally:
        del owned[shard.group, shard.number]


@app.get("/count/{key}")
async def count(key: str) -> Response:
    try:
        location = await client.locate_async(arguments.group, key)
    except Error as error:
        raise HTTPException(HTTPStatus.SERVICE_UNAVAILABLE, str(error)) from None
    shard = owned.get((arguments.group, location.shard))
    if shard and shard.is_held():
        shard.data[key] += 1
        return JSONResponse({"count": shard.data[key], "node": worker.node, "epoch": shard.epoch})
    if location.address in (None, address):
        raise HTTPException(HTTPStatus.SERVICE_UNAVAILABLE, "the shard has no owner now", {"Retry-After": "1"})
    return RedirectResponse(f"http://{location.address}/count/{quote(key)}")


class Server(uvicorn.Server):
    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Leaves the signals to the worker, so that requests are served until the shards have moved."""
        yield


async def serve() -> None:
    server = Server(uvicorn.Config(app, log_level="warning"))
    serving = asyncio.create_task(server.serve([listener]))
    serving.add_done_callback(lambda _: worker.shutdown())
    try:
        await worker.run()
    finally:
        server.should_exit = True
        await serving


try:
    listener = socket.create_server((arguments.host, arguments.port))
    address = f"{arguments.host}:{listener.getsockname()[1]}"
    with Client(arguments.center, cluster=arguments.cluster) as client:
        worker = AsyncWorker(client, own, address=address)
        print(f"listening on http://{address}", flush=True)
        asyncio.run(serve())
except (Error, OSError) as error:
    sys.exit(str(error))
