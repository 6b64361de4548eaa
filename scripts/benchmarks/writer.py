# SPDX-License-Identifier: Apache-2.0
"""A plain gRPC client, which stays at one member and never retries."""

import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field

import grpc
from blocktree.v1.filesystem_pb2 import WRITE_MODE_CREATE, WriteHeader, WriteRequest

from .cluster import Cluster, Member
from .files import SMALL_BYTES


@dataclass
class Writes:
    # The duration of each successful write.
    milliseconds: list[float] = field(default_factory=list)
    errors: int = 0


def write_until(is_over: Callable[[], bool], cluster: Cluster, member: Member, directory: str) -> Writes:
    """Creates small files, one at a time, and at least one."""
    keys = [(cluster.profile / name).read_bytes() for name in ("root.pem", "key.pem", "credential.pem")]
    options = [("grpc.ssl_target_name_override", member.log.read_text().split("tls.name=")[1].split()[0])]
    writes = Writes()
    with grpc.secure_channel(member.address, grpc.ssl_channel_credentials(*keys), options) as channel:
        grpc.channel_ready_future(channel).result(60)
        write: grpc.StreamUnaryMultiCallable[bytes, bytes] = channel.stream_unary(
            "/blocktree.v1.FilesystemService/Write"
        )
        while not (writes.milliseconds or writes.errors) or not is_over():
            header = WriteHeader(path=f"{directory}/{uuid.uuid4().hex}", write_mode=WRITE_MODE_CREATE)
            request = WriteRequest(header=header, data=b"x" * SMALL_BYTES)
            began = time.monotonic()
            try:
                write(iter([request.SerializeToString()]), timeout=60)
                writes.milliseconds.append(1000 * (time.monotonic() - began))
            except grpc.RpcError:
                writes.errors += 1
    return writes
