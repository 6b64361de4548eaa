# SPDX-License-Identifier: Apache-2.0
"""A plain gRPC client, which stays at one member and never retries."""

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import grpc
from blocktree.v1.filesystem_pb2 import WRITE_MODE_CREATE, WriteHeader, WriteRequest

from .cluster import Cluster, Member
from .files import SMALL_BYTES


@dataclass
class Writes:
    successes: int
    errors: int


@contextmanager
def small_writer(cluster: Cluster, member: Member, directory: str) -> Iterator[Callable[[], bool]]:
    """Yields a function that creates a small file, and returns whether it has succeeded."""
    keys = [(cluster.profile / name).read_bytes() for name in ("root.pem", "key.pem", "credential.pem")]
    options = [("grpc.ssl_target_name_override", member.tls_name)]
    with grpc.secure_channel(member.address, grpc.ssl_channel_credentials(*keys), options) as channel:
        grpc.channel_ready_future(channel).result(60)
        write: grpc.StreamUnaryMultiCallable[bytes, bytes] = channel.stream_unary(
            "/blocktree.v1.FilesystemService/Write"
        )

        def create() -> bool:
            header = WriteHeader(path=f"{directory}/{uuid.uuid4().hex}", write_mode=WRITE_MODE_CREATE)
            request = WriteRequest(header=header, data=b"x" * SMALL_BYTES)
            try:
                write(iter([request.SerializeToString()]), timeout=60)
            except grpc.RpcError:
                return False
            return True

        yield create


def write_until(is_over: Callable[[], bool], cluster: Cluster, member: Member, directory: str) -> Writes:
    """Creates small files, one at a time, and at least one."""
    outcomes: list[bool] = []
    with small_writer(cluster, member, directory) as write:
        while not outcomes or not is_over():
            outcomes.append(write())
    return Writes(outcomes.count(True), outcomes.count(False))
