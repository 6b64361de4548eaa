# SPDX-License-Identifier: Apache-2.0
"""python hello.py unix:SOCKET DIRECTORY"""

import posixpath
import sys

import grpc
from blocktree.v1.filesystem_pb2 import ListRequest, ReadRequest, WatchRequest, WriteHeader, WriteRequest
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub
from blocktree.v1.message_pb2 import CallRequest, Payload
from blocktree.v1.message_pb2_grpc import RelayServiceStub

address, directory = sys.argv[1:]
path: str = posixpath.join(directory, "hello.txt")

with grpc.insecure_channel(address) as channel:
    files: FilesystemServiceStub = FilesystemServiceStub(channel)
    reports = files.Watch(WatchRequest(path=directory))
    next(reports)  # After the first report, the watch misses no change.

    files.Write(iter([WriteRequest(header=WriteHeader(path=path), data=b"hello")]))
    print("read:", b"".join(part.data for part in files.Read(ReadRequest(path=path))).decode())
    print("listed:", *sorted(entry.name for entry in files.List(ListRequest(path=directory)).entries))
    print("changed:", next(reports).events[0].path)

    message = CallRequest(scope=directory, service="shout", payload=Payload(data=b"hello"))
    print("answer:", RelayServiceStub(channel).Call(message).payload.data.decode())
