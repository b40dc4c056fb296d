"""Compares the schema of `portolan-types` with the descriptors in Envoy's binary.

Each field and enum value that Envoy reads must have the same name, number and type in our schema. Each further
field in one of Envoy's messages must be listed as unreleased, so that the checks warn of it. Needs protobuf.
"""

import argparse
import pathlib
import re
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from google.protobuf import descriptor_pb2  # type: ignore[import-untyped,unused-ignore]

# Protobuf's C++ code keeps each file as an encoded `FileDescriptorProto`, which starts with the name and the package.
START_OF_FILE = re.compile(rb"\x0a([\x10-\x7f]|[\x80-\xff]\x01)((?:envoy|xds|udpa)/[a-z0-9_/]+\.proto)\x12")
END_OF_FILE = b"\x62\x06proto3"

# Envoy still has the descriptors of the API v2, and rejects its messages. Annotations and load reports are no configuration.
CURRENT_PACKAGE = re.compile(r"(?<!annotations)(?<!orca)\.v3(alpha)?$")

# Fewer files mean that the binary has another form, and that the comparison would prove nothing.
MIN_FILES = 300


@dataclass
class Schema:
    """Messages and enums by their full names, which start with a dot."""

    messages: dict[str, Any] = field(default_factory=dict)
    enums: dict[str, Any] = field(default_factory=dict)

    def add(self, scope: str, messages: Iterable[Any], enums: Iterable[Any]) -> None:
        for enum in enums:
            self.enums[f"{scope}.{enum.name}"] = enum
        for message in messages:
            self.messages[f"{scope}.{message.name}"] = message
            self.add(f"{scope}.{message.name}", message.nested_type, message.enum_type)


def schema_of(files: Iterable[Any]) -> Schema:
    schema = Schema()
    for file in files:
        schema.add(f".{file.package}", file.message_type, file.enum_type)
    return schema


def files_in_binary(binary: bytes) -> Iterator[Any]:
    for start in START_OF_FILE.finditer(binary):
        end = binary.index(END_OF_FILE, start.end()) + len(END_OF_FILE)
        file = descriptor_pb2.FileDescriptorProto.FromString(binary[start.start() : end])
        if CURRENT_PACKAGE.search(file.package):
            yield file


def shape(schema: Schema, message: Any, described: Any) -> tuple[object, ...]:
    """The properties of a field that decide how a file is read. The name of an enum is in neither JSON nor protobuf."""
    in_oneofs = [other for other in message.field if other.HasField("oneof_index")]
    siblings = sorted(other.number for other in in_oneofs if described in in_oneofs and other.oneof_index == described.oneof_index)
    values = schema.enums.get(described.type_name)
    kind = sorted((value.number, value.name) for value in values.value) if values else described.type_name
    return described.number, described.label, described.type, kind, siblings if len(siblings) > 1 else []


def remove_unreleased(ours: Schema, envoys: Schema) -> set[str]:
    """Removes the fields that Envoy's version of a message lacks, because they can change a oneof. Returns their names."""
    removed = set()
    for name in ours.messages.keys() & envoys.messages.keys():
        released = {described.number for described in envoys.messages[name].field}
        fields = ours.messages[name].field
        for described in list(fields):
            if described.number not in released:
                removed.add(f"{name[1:]}.{described.name}")
                fields.remove(described)
    return removed


def differences(ours: Schema, envoys: Schema) -> Iterator[str]:
    for name, message in sorted(envoys.messages.items()):
        if name not in ours.messages:
            yield f"{name[1:]}: the message is missing"
            continue
        own_fields = {described.name: described for described in ours.messages[name].field}
        for described in message.field:
            own = own_fields.get(described.name)
            expected = shape(envoys, message, described)
            if own is None:
                yield f"{name[1:]}.{described.name}: the field is missing; Envoy has {expected}"
            elif (found := shape(ours, ours.messages[name], own)) != expected:
                yield f"{name[1:]}.{described.name}: we have {found}, and Envoy has {expected}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--envoy", type=pathlib.Path, required=True, help="the binary itself, and no script that starts it")
    parser.add_argument("--unreleased", type=pathlib.Path, required=True, help="the list of the fields that Envoy lacks")
    parser.add_argument("descriptors", type=pathlib.Path, help="our descriptor set")
    args = parser.parse_args()
    envoy_files = list(files_in_binary(args.envoy.read_bytes()))
    if len(envoy_files) < MIN_FILES:
        sys.exit(f"{args.envoy} has the descriptors of only {len(envoy_files)} files")
    envoys = schema_of(envoy_files)
    ours = schema_of(descriptor_pb2.FileDescriptorSet.FromString(args.descriptors.read_bytes()).file)
    unreleased = remove_unreleased(ours, envoys)
    listed = {line for line in args.unreleased.read_text().splitlines() if not line.startswith("#")}
    found = list(differences(ours, envoys))
    found += [f"{name}: Envoy lacks the field; add it to {args.unreleased}" for name in sorted(unreleased - listed)]
    found += [f"{name}: the field is not unreleased; delete it from {args.unreleased}" for name in sorted(listed - unreleased)]
    print(*found, f"{len(envoys.messages)} messages of Envoy: {len(found)} differences", sep="\n")
    sys.exit(bool(found))


if __name__ == "__main__":
    main()
