"""Unusual variations of a valid configuration. They follow from the schema and from the form of a value, and know nothing of the checks."""

import base64
import pathlib
from collections.abc import Iterator
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool  # type: ignore[import-untyped,unused-ignore]
from mutations import Path, places

WRAPPER = "type.googleapis.com/envoy.config.route.v3.FilterConfig"
TYPED_STRUCT = "type.googleapis.com/xds.type.v3.TypedStruct"

# The values to try for the well-known messages, which JSON writes as scalars.
WELL_KNOWN: dict[str, list[Any]] = {
    "BoolValue": [True, False],
    "Duration": ["0s", "7s"],
    "UInt32Value": [0, 7],
    "UInt64Value": [0, 7],
    "StringValue": ["a"],
    "DoubleValue": [0.5],
}


def load_schema(descriptors: pathlib.Path) -> Any:
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(descriptors.read_bytes()).file:
        pool.AddSerializedFile(file.SerializeToString())
    return pool


def messages(schema: Any, message: Any, value: Any, path: Path) -> Iterator[tuple[Any, Any, Path]]:
    """The descriptor, the value and the path of this message, and of each one in it."""
    if message.full_name == "google.protobuf.Any":
        message = schema.FindMessageTypeByName(value["@type"].split("/")[-1])
    if message.full_name.startswith("google.protobuf."):
        return
    yield message, value, path
    for field in message.fields:
        if field.name not in value or not field.message_type:
            continue
        inner = value[field.name]
        if field.message_type.GetOptions().map_entry:
            for key, entry in inner.items():
                yield from messages(schema, field.message_type.fields_by_name["value"].message_type, entry, (*path, field.name, key))
        elif field.is_repeated:
            for at, element in enumerate(inner):
                yield from messages(schema, field.message_type, element, (*path, field.name, at))
        else:
            yield from messages(schema, field.message_type, inner, (*path, field.name))


def plain_values(field: Any) -> list[Any]:
    if field.enum_type:
        return [value.name for value in field.enum_type.values]
    if field.message_type:
        return WELL_KNOWN.get(field.message_type.name, [{}])
    if field.type == field.TYPE_BOOL:
        return [True, False]
    return ["", "a"] if field.type == field.TYPE_STRING else [7]


def further_fields(schema: Any, root: Any) -> Iterator[tuple[str, Path, Any]]:
    """Sets each field that the configuration leaves out, once for each message type in each field."""
    seen = set()
    for message, value, path in messages(schema, schema.FindMessageTypeByName("envoy.config.bootstrap.v3.Bootstrap"), root, ()):
        holder = tuple(key for key in path if isinstance(key, str))[-1:]
        is_cluster = message.name == "Cluster"
        if len(path) < 3 or ((message.full_name, holder) in seen and not is_cluster):
            continue
        seen.add((message.full_name, holder))
        for field in message.fields:
            oneof = field.containing_oneof.fields if field.containing_oneof else [field]
            is_map = field.message_type and field.message_type.GetOptions().map_entry
            if is_map or field.type == field.TYPE_BYTES or any(member.name in value for member in oneof):
                continue
            for new in plain_values(field):
                yield "further field", (*path, field.name), [new] if field.is_repeated else new


def other_forms(path: Path, value: Any) -> Iterator[tuple[str, Path, Any]]:
    """Other ways to write the same value."""
    if isinstance(value, str) and value.startswith("-----"):
        yield "PEM with CRLF", path, value.replace("\n", "\r\n")
        yield "PEM without its last line break", path, value.rstrip()
        yield "PEM with comments", path, f"subject=CN=a\n\n{value}\n# renewed\n"
        yield "PEM with blanks after its lines", path, value.replace("\n", " \n")
        yield "PEM twice", path, value + value
        yield "PEM as bytes", path[:-1], {"inline_bytes": base64.b64encode(value.encode()).decode()}
    elif isinstance(value, dict) and "@type" in value:
        fields = {name: inner for name, inner in value.items() if name != "@type"}
        yield "TypedStruct", path, {"@type": TYPED_STRUCT, "type_url": value["@type"], "value": fields}
        if path[-2] == "typed_per_filter_config":
            wrappers: list[dict[str, Any]] = [{"config": value}, {"config": value, "is_optional": True}, {"config": {}}, {"disabled": True}]
            for wrapper in wrappers:
                yield "FilterConfig", path, {"@type": WRAPPER, **wrapper}
    elif isinstance(value, list) and len(value) == 1:
        yield "element without its list", path, value[0]
    elif path[-1] == "address" and isinstance(value, str) and value[0].isdigit():
        yield "IPv6", path, "::ffff:" + value


def all_of(schema: Any, root: Any) -> Iterator[tuple[str, Path, Any]]:
    """The kind, the path and the new value of each variation. Some of them are invalid, and Envoy decides which."""
    yield from further_fields(schema, root)
    for path, value in places(root):
        if len(path) > 3:
            yield from other_forms(path, value)
