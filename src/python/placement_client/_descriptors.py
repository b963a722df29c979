"""Makes the message classes of `_pb` in a private pool, so that a process can also load its own stubs."""

from importlib import resources

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_POOL = descriptor_pool.DescriptorPool()
_FILES = resources.files("placement_client._pb").joinpath("descriptors.bin").read_bytes()
for _file in descriptor_pb2.FileDescriptorSet.FromString(_FILES).file:
    _POOL.AddSerializedFile(_file.SerializeToString())


def load(proto: str) -> dict[str, object]:
    """The messages and enum values of one file, by name."""
    file = _POOL.FindFileByName(proto)
    messages = {name: message_factory.GetMessageClass(it) for name, it in file.message_types_by_name.items()}
    return messages | {it.name: it.number for enum in file.enum_types_by_name.values() for it in enum.values}
