# SPDX-License-Identifier: Apache-2.0
"""Creates many files with fsspec. Prints a line within a batch, and waits until the test has killed the leader."""

import sys

import fsspec
import grpc
from blocktree import _batches
from blocktree._connection import Stream
from blocktree._errors import make_error
from blocktree.v1.types_pb2 import FILE_TYPE_FILE

contents = {f"/batch/{number % 4}/{number}": b"%d" % number for number in range(300)}
original = Stream.next_within
# The number of written files in each response of a batch.
counts = []


def next_within(stream, timeout):
    response = original(stream, timeout)
    if count := sum(each.info.type == FILE_TYPE_FILE for each in getattr(response, "results", ())):
        counts.append(count)
        if len(counts) == 1:
            print("begun", flush=True)
            sys.stdin.read()
            # The files of this response exist, but the client must not know it.
            raise make_error("the connection broke", grpc.StatusCode.UNAVAILABLE)
    return response


Stream.next_within = next_within
_batches.LEADER_TIMEOUT = 300
bt = fsspec.filesystem("bt", timeout=300)
# A second attempt with another operation id would find the name taken.
bt.pipe(contents, mode="create")
assert len(counts) > 1, "no batch has reached the new leader"
assert bt.cat(bt.find("/batch")) == contents
print("stored")
