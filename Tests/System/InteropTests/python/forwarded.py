# SPDX-License-Identifier: Apache-2.0
"""Stores a file through a forwarded port, and reads it back: python forwarded.py PROFILE PATH MIB

`btrpc forward` sets environment variables with the address of the port and the TLS name of the process behind it.
"""

import os
import random
import sys

from blocktree import Profile
from blocktree.v1.filesystem_pb2 import ReadRequest, WriteHeader, WriteRequest
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub

profile, path, size = Profile(sys.argv[1]), sys.argv[2], int(sys.argv[3]) << 20
address, name = os.environ["BLOCKTREE_FORWARD_ADDRESS"], os.environ["BLOCKTREE_FORWARD_TLS_NAME"]
data = random.randbytes(size)


def content():
    yield WriteRequest(header=WriteHeader(path=path))
    for start in range(0, size, 1 << 17):
        yield WriteRequest(data=data[start : start + (1 << 17)])
    yield WriteRequest(total_byte_count=size)


with profile.channel(address=address, name=name) as channel:
    files = FilesystemServiceStub(channel)
    info = files.Write(content(), timeout=120).info
    assert info.size == size, info
    assert b"".join(part.data for part in files.Read(ReadRequest(path=path), timeout=120)) == data
    print(f"{info.owner} has stored {path}")
