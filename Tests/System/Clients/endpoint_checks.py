# SPDX-License-Identifier: Apache-2.0
"""Checks of the local endpoint that no scenario for libraries covers. examples.py runs them."""

import os
from collections.abc import Iterator
from typing import Any

import grpc
from blocktree.v1 import filesystem_pb2 as fs
from domains import Domain, ReplicatedDomain
from expectations import eventually, expect, expect_equal

MIB = 1 << 20


def handles_of_two_nodes(files: Any) -> None:
    requests = [fs.OpenFileRequest(path=path, writes=True, creates=True) for path in ["/open", "/site/open"]]
    handles = [files.OpenFile(request).open_file for request in requests]

    def open_states() -> list[bool]:
        return [kept.lease_ms > 0 for kept in files.KeepFiles(fs.KeepFilesRequest(open_files=handles)).files]

    expect_equal(open_states(), [True, True])
    files.CloseFiles(fs.CloseFilesRequest(open_files=handles[1:]))
    expect_equal(open_states(), [True, False])
    handles[1] = files.OpenFile(requests[1]).open_file
    files.CloseFiles(fs.CloseFilesRequest(open_files=handles))
    expect_equal(open_states(), [False, False])

    # Nodes that cannot be reached fail the call, but the other nodes still get their part.
    handles = [files.OpenFile(request).open_file for request in requests]
    lost = [f"/gone{number}@{handles[0].split('@')[1]}" for number in range(8)]
    expect(files.CloseFiles.future(fs.CloseFilesRequest(open_files=lost + handles)).exception(), "the call succeeded")
    expect_equal(open_states(), [False, False])

    too_many = [f"/gone{number}@{handles[0].split('@')[1]}" for number in range(1025)]
    for call, request in [(files.KeepFiles, fs.KeepFilesRequest), (files.CloseFiles, fs.CloseFilesRequest)]:
        error = call.future(request(open_files=too_many)).exception()
        expect_equal(error.code(), grpc.StatusCode.INVALID_ARGUMENT)
        expect("more than 1024 nodes" in error.details(), error.details())


def new_session_follows_the_leader(domain: ReplicatedDomain, files: Any) -> None:
    operation = fs.FilesystemOperation(id=1, make_directory=fs.MakeDirectoryRequest(path="/session/made"))

    def reaches_leader() -> bool:
        (response,) = files.Session(iter([fs.FilesystemServiceSessionRequest(operations=[operation])]))
        return response.results[0].failure.reason != "NOT_LEADER"

    leader = domain.leader()
    files.MakeDirectory(fs.MakeDirectoryRequest(path="/session"))
    domain.btrpc("cluster", "transfer", "--to", next(member for member in domain.MEMBERS if member != leader))
    eventually("a new session reaches the leader", reaches_leader)


def refused_append_says_whether_a_part_may_be_stored(domain: Domain, files: Any) -> None:
    header = fs.WriteHeader(path="/appended", write_mode=fs.WRITE_MODE_APPEND)
    for count, may_be_done in [(1, False), (4, True)]:
        messages = [fs.WriteRequest(header=header), *[fs.WriteRequest(data=bytes(MIB))] * count]
        error = files.Write.future(iter(messages)).exception()
        expect_equal(error.code(), grpc.StatusCode.INVALID_ARGUMENT)
        expect_equal("blocktree-may-be-done" in dict(error.trailing_metadata()), may_be_done)
        expect(may_be_done or b"appended" not in domain.btrpc("ls", "/"), "a refused small append was stored")
    handle = files.OpenFile(fs.OpenFileRequest(path="/appended", writes=True, creates=True)).open_file
    messages[0].header.path, messages[0].header.open_file = "", handle
    error = files.Write.future(iter(messages)).exception()
    expect("blocktree-may-be-done" in dict(error.trailing_metadata()), error.details())


def only_complete_writes_are_stored(domain: Domain, files: Any) -> None:
    def first(**fields: Any) -> fs.WriteRequest:
        return fs.WriteRequest(header=fs.WriteHeader(path="/whole"), **fields)

    more = fs.WriteRequest(data=b"b")
    files.Write(iter([first(data=b"old")]))
    for messages in [[first()], [first(), more], [first(data=b"a"), more], [first(total_byte_count=1)]]:
        expect_equal(files.Write.future(iter(messages)).code(), grpc.StatusCode.INVALID_ARGUMENT)
        expect_equal(domain.btrpc("cat", "/whole"), b"old")
    for empty in [first(data=b""), first(total_byte_count=0)]:
        files.Write(iter([first(data=b"old")]))
        expect_equal(files.Write(iter([empty])).info.size, 0)


def running_write_survives_an_orderly_stop(domain: Domain, files: Any, endpoint: Any, socket: str) -> None:
    def messages() -> Iterator[fs.WriteRequest]:
        yield fs.WriteRequest(header=fs.WriteHeader(path="/late", write_mode=fs.WRITE_MODE_CREATE))
        yield fs.WriteRequest(data=b"a")
        # The answer proves that the endpoint has the write, too, which uses the same connection.
        files.Stat(fs.StatRequest(path="/"))
        endpoint.terminate()
        eventually("the endpoint stops", lambda: not os.path.exists(socket))
        domain.btrpc("ls", "/")
        yield fs.WriteRequest(data=b"b", total_byte_count=2)

    files.Write(messages())
    expect_equal(domain.btrpc("cat", "/late"), b"ab")
