# SPDX-License-Identifier: Apache-2.0
"""Python's protobuf as the reference for the JSON mapping.

`make SEED` prints descriptors and random messages. `check FILE` compares their conversions with Python's.
"""

import base64
import json
import math
import random
import struct
import sys
import tempfile
from pathlib import Path
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.rpc import error_details_pb2, status_pb2
from grpc_tools import protoc

POOL = descriptor_pool.Default()
OWN = ["test.Modern", "test.Legacy", "test.Edition"]
DETAILS = [kind.full_name for kind in error_details_pb2.DESCRIPTOR.message_types_by_name.values()]
KNOWN = [f"google.protobuf.{name}" for name in ("Any", "Duration", "Int64Value", "Value")]


def load_descriptors() -> bytes:
    with tempfile.NamedTemporaryFile() as output:
        options = [f"-I{Path(__file__).parent}", f"-I{Path(protoc.__file__).parent}/_proto", f"-o{output.name}"]
        assert protoc.main(["", *options, "--include_imports", "modern.proto", "legacy.proto", "edition.proto"]) == 0
        data = output.read()
    for file in descriptor_pb2.FileDescriptorSet.FromString(data).file:
        try:
            POOL.FindFileByName(file.name)
        except KeyError:
            POOL.Add(file)
    return data


def new(name: str, data: bytes = b"") -> Any:
    return message_factory.GetMessageClass(POOL.FindMessageTypeByName(name)).FromString(data)


def scalar(field: Any) -> Any:
    if field.enum_type:
        unnamed = [77] if field.enum_type.name == "Color" else []
        return random.choice([value.number for value in field.enum_type.values] + unnamed)
    if field.type == field.TYPE_STRING:
        return "".join(random.choices('az"\\/{\n\0\x7f\u00e9\u0301\ufeff\U0001f600', k=random.randrange(4)))
    if field.type == field.TYPE_BYTES:
        return random.randbytes(random.randrange(6))
    if field.type == field.TYPE_BOOL:
        return random.random() < 0.5
    code = " iqIQdf"[field.cpp_type]
    edges = [bytes(8), b"\xff" * 8, b"\x80" + bytes(7), b"\x7f" + b"\xff" * 7]
    (value,) = struct.unpack_from(">" + code, random.choice(edges) if random.random() < 0.5 else random.randbytes(8))
    if field.name == "number_value":
        return value if math.isfinite(value) and value else 1.5
    return random.choice([math.nan, math.inf, -math.inf]) if math.isnan(value) else value


def fill(message: Any, depth: int = 0) -> Any:
    message.SetInParent()
    kind = message.DESCRIPTOR
    if kind.name == "Any":
        # Merging an empty value would keep the earlier one, which has another type.
        while not message.value:
            message.Pack(fill(new(random.choice(OWN + KNOWN + DETAILS)), depth + 1))
    elif kind.name in ("Timestamp", "Duration"):
        # One sign for durations, so that merged ones stay valid.
        message.seconds, message.nanos = random.randrange(10**11), random.randrange(1000) * 1000 ** random.randrange(3)
    elif kind.name == "FieldMask":
        message.paths.extend(random.sample(["id", "child.one_bool"], random.randrange(3)))
    elif kind.name == "Value":
        fill_field(message, random.choice(list(kind.fields)), depth)
    else:
        for field in [*kind.fields, *POOL.FindAllExtensions(kind)]:
            if field.is_required or (depth < 3 and random.random() < min(0.7, 10 / len(kind.fields))):
                fill_field(message, field, depth + 1)
    return message


def fill_field(message: Any, field: Any, depth: int) -> None:
    if field.is_extension:
        message.Extensions[field] = scalar(field)
        return
    target, kind = getattr(message, field.name), field.message_type
    for _ in range(random.randrange(4) if field.is_repeated else 1):
        if kind and kind.GetOptions().map_entry:
            key, value = kind.fields
            if value.message_type:
                fill(target[scalar(key)], depth)
            else:
                target[scalar(key)] = scalar(value)
        elif kind:
            fill(target.add() if field.is_repeated else target, depth)
        elif field.is_repeated:
            target.append(scalar(field))
        else:
            setattr(message, field.name, scalar(field))


def make_sample(name: str) -> dict[str, str]:
    # Concatenated messages must be merged.
    data = b"".join(fill(new(name)).SerializeToString(deterministic=True) for _ in range(random.choice([1, 1, 3])))
    options = ("preserving_proto_field_name", "use_integers_for_enums", "ensure_ascii")
    text = json_format.MessageToJson(
        new(name, data), sort_keys=True, **{option: random.random() < 0.5 for option in options}
    )
    return {"type": name, "binary": base64.b64encode(data).decode(), "json": text}


def shape(value: Any) -> Any:
    """JSON without the values of numbers: one float has several spellings."""
    if isinstance(value, dict):
        return {key: shape(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [shape(inner) for inner in value]
    return float if type(value) in (int, float) else value


def check(sample: dict[str, str], converted: dict[str, str]) -> None:
    expected = new(sample["type"], base64.b64decode(sample["binary"]))
    text = json_format.MessageToJson(expected, sort_keys=True)
    binary = base64.b64decode(converted["binary"])
    for message in (new(sample["type"], binary), json_format.Parse(converted["json"], new(sample["type"]))):
        actual = json_format.MessageToJson(message, sort_keys=True)
        assert actual == text, set(actual.splitlines()) ^ set(text.splitlines())
    assert shape(json.loads(converted["json"])) == shape(json.loads(text)), (converted["json"], text)
    # The size shows wrong packing, and zeros that should have been left out.
    assert len(binary) == expected.ByteSize(), text


if __name__ == "__main__":
    descriptors = base64.b64encode(load_descriptors()).decode()
    if sys.argv[1] == "make":
        random.seed(int(sys.argv[2]))
        names = [*OWN, "test.Modern", status_pb2.Status.DESCRIPTOR.full_name] * 30
        print(json.dumps({"descriptors": descriptors, "samples": [make_sample(name) for name in names]}))
    else:
        pairs = json.loads(Path(sys.argv[2]).read_bytes())
        for pair in pairs:
            check(*pair)
        print(len(pairs))
