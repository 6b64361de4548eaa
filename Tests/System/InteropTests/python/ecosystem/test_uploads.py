# SPDX-License-Identifier: Apache-2.0
"""Uploads resume, begin again or fail, at a process that follows a script."""

import io
import random
from concurrent.futures import ThreadPoolExecutor, wait
from types import SimpleNamespace

import blocktree
import grpc
import pytest
from blocktree._cluster import Patience
from blocktree._window import WINDOW
from blocktree.v1 import filesystem_pb2 as fs
from blocktree.v1 import filesystem_pb2_grpc as stubs
from google.rpc import error_details_pb2, status_pb2
from grpc_status import rpc_status
from mock_nodes import Announcer, PlainProfile

STEP = 300_000
SHORT, LONG = 2 << 20, WINDOW + 500_000
CONTENT = random.Random(1).randbytes(LONG)


class ResumingProcess(stubs.FilesystemServiceServicer):
    """A token is the stored length."""

    def __init__(self, script, source):
        self.script, self.source = iter(script.split()), source
        self.content, self.calls = bytearray(), []

    def OpenSession(self, request, context):
        return fs.FilesystemServiceOpenSessionResponse(session=bytes(16))

    def Upload(self, requests, context):
        message, step = next(requests), next(self.script, "finish")
        start = int(message.resume_token or 0)
        if step == "gone":
            status = status_pb2.Status(code=grpc.StatusCode.FAILED_PRECONDITION.value[0])
            status.details.add().Pack(error_details_pb2.ErrorInfo(domain="blocktree", reason="UPLOAD_GONE"))
            context.abort_with_status(rpc_status.to_status(status))
        if step == "done":
            yield fs.UploadResponse(info=fs.FileInfo(size=len(self.content)))
            return
        if step == "change":
            self.source.getbuffer()[0] ^= 1
        if start:
            assert not message.data
            following = ThreadPoolExecutor(1).submit(next, requests)
            assert not wait([following], timeout=0.05).done, "data has arrived before the call was accepted"
            yield fs.UploadResponse()
            message = following.result()
        self.content[start:] = message.data
        for message in requests:
            self.content += message.data
            if step not in ("finish", "lose") and len(self.content) >= start + STEP:
                yield fs.UploadResponse(resume_token=b"%d" % (start + STEP), stored_byte_count=start + STEP)
                context.abort(grpc.StatusCode.UNAVAILABLE, "")
        if message.HasField("total_byte_count"):
            self.calls.append(f"from {start}")
            if step == "lose":
                yield fs.UploadResponse(resume_token=b"%d" % STEP, stored_byte_count=STEP)
                self.lose_answer(context)
            yield fs.UploadResponse(info=fs.FileInfo(size=message.total_byte_count))

    def Write(self, requests, context):
        self.calls.append("write")
        self.content = b"".join(message.data for message in requests)
        if next(self.script, "") == "lose":
            self.lose_answer(context)
        return fs.WriteResponse(info=fs.FileInfo(size=len(self.content)))

    def lose_answer(self, context):
        """The source changes, too. The retry must repeat the stored content to get its result."""
        self.source.getbuffer()[-1] ^= 1
        context.abort(grpc.StatusCode.UNAVAILABLE, "")

    def CancelUpload(self, request, context):
        self.calls.append("free")
        return fs.CancelUploadResponse()


@pytest.mark.parametrize(
    ("script", "size", "can_seek", "calls"),
    [
        ("break break", LONG, True, "from 600000"),
        ("break break", LONG, False, "from 600000"),
        ("break gone", SHORT, True, "free from 0"),
        ("break break gone", SHORT, False, "free"),
        ("gone", SHORT, False, "from 0"),
        ("change break", LONG, True, "free"),
        ("lose", SHORT, True, "from 0 from 300000"),
        ("lose done", SHORT, False, "from 0"),
        ("lose", STEP, True, "write write"),
    ],
)
def test_scripted_upload(request, script, size, can_seek, calls):
    file = io.BytesIO(CONTENT[:size])
    process, server = ResumingProcess(script, file), grpc.server(ThreadPoolExecutor(4), interceptors=[Announcer()])
    stubs.add_FilesystemServiceServicer_to_server(process, server)
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    server.start()
    request.addfinalizer(lambda: server.stop(None).wait())
    profile = PlainProfile({})
    source = file if can_seek else SimpleNamespace(read=file.read)
    with blocktree.Domain(profile, process="/process", address=address, timeout=300) as domain:
        if calls == "free":
            with pytest.raises(blocktree.Error, match="INTERRUPTED"):
                domain.write("/file", source)
        else:
            assert domain.write("/file", source).size == size
            assert process.content == CONTENT[:size]
    assert " ".join(process.calls) == calls


def test_progress_renews_the_timeout(monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: now)
    monkeypatch.setattr("blocktree._cluster.time", clock)
    now = 0
    patience = Patience(30, is_transfer=True)
    for now in range(100, 5000, 100):
        patience.has_progressed = True
        patience.failed(begin=now - 1)
        assert patience.left == 30
    now += 31
    patience.failed(begin=now)
    assert patience.left < 0
