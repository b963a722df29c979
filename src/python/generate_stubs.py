"""Generates `placement_client._pb` from the protos: as a build hook, or in the source tree when run as a script.

protoc's own modules would register in protobuf's default pool, where they clash with a user's stubs of the same protos.
So only its descriptors and type stubs are used, and `placement_client._descriptors` makes the classes.
"""

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

HERE = Path(__file__).resolve().parent
IN_TREE = HERE / "placement_client/_pb"
PROTOS = [f"etcd/{name}" for name in ("kv", "rpc", "authpb", "auth", "lock")]
PROTOS += [f"placement/v1/{name}" for name in ("kv", "placement", "shards", "scheduling", "coordination", "consumers")]
MODULE = 'from placement_client._descriptors import load\n\nglobals().update(load("{}.proto"))\n'


def generate(out: Path) -> None:
    out.mkdir(exist_ok=True)
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "--proto_path=.", "--include_imports"]
    protoc += [f"--descriptor_set_out={out}/descriptors.bin", f"--pyi_out={out}"]
    subprocess.run(protoc + [f"{proto}.proto" for proto in PROTOS], cwd=HERE.parent / "protocol/proto", check=True)
    for proto in PROTOS:
        types = out / f"{proto}_pb2.pyi"
        text = re.sub(r"(?m)^from (?=etcd|placement)", "from placement_client._pb.", types.read_text())
        types.write_text("# mypy: ignore-errors\n" + text)
        types.with_suffix(".py").write_text(MODULE.format(proto))
        for package in Path(proto).parents:
            (out / package / "__init__.py").touch()


class Hook(BuildHookInterface):  # type: ignore[type-arg]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self.scratch = tempfile.mkdtemp()
        if version == "editable":
            generate(IN_TREE)
        else:
            generate(Path(self.scratch))
            build_data["force_include"][self.scratch] = "placement_client/_pb"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        shutil.rmtree(self.scratch)


if __name__ == "__main__":
    generate(IN_TREE)
