"""Sets a key and reads it back over the native gRPC API, with nothing but its .proto file.

Start a member (`make run`), then run `bin/python.sh python example/grpc/native_kv.py color blue`.
"""

import argparse
import sys
from pathlib import Path

import grpc

parser = argparse.ArgumentParser(description="Set a key and read it back over placement.v1.KvService.")
parser.add_argument("key", type=str.encode)
parser.add_argument("value", type=str.encode)
parser.add_argument("--endpoint", default="127.0.0.1:8871")
arguments = parser.parse_args()

# grpcio-tools compiles the definitions at run time, and looks for them on the module path.
sys.path.append(str(Path(__file__).resolve().parents[2] / "src/protocol/proto"))
kv, services = grpc.protos_and_services("placement/v1/kv.proto")

with grpc.insecure_channel(arguments.endpoint) as channel:
    center = services.KvServiceStub(channel)
    try:
        print("KvService/Set")
        print(center.Set(kv.SetRequest(key=arguments.key, value=arguments.value), timeout=5))
        print("KvService/Get")
        print(center.Get(kv.GetRequest(key=arguments.key), timeout=5), end="")
    except grpc.RpcError as error:
        sys.exit(f"{arguments.endpoint}: {error.details()}")
