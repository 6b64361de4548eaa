# SPDX-License-Identifier: Apache-2.0
"""Sources of uploads give all of their bytes, or an error."""

import array
import ctypes
import http.client
import io
import random
from types import SimpleNamespace

import blocktree
import pytest
from blocktree._source import SourceReader


def read(source):
    return b"".join(SourceReader(source, 4).pieces())


def test_any_parts_give_equal_pieces():
    choices = random.Random(1)
    for _ in range(300):
        kinds = choices.choices([bytes, bytearray, lambda data: array.array("H", data)], k=choices.randrange(5))
        parts = [kind(choices.randbytes(2 * choices.randrange(9))) for kind in kinds]
        whole = b"".join(parts)
        assert list(SourceReader(parts, 5).pieces()) == [whole[start : start + 5] for start in range(0, len(whole), 5)]


@pytest.mark.parametrize("source", [array.array("H", [1, 2, 3]), (ctypes.c_int16.__ctype_be__ * 3)(1, 2, 3)])
def test_an_array_gives_its_memory(source: array.array | ctypes.Array) -> None:
    assert read(source) == bytes(source)


def test_read_is_enough_for_a_file():
    assert read(SimpleNamespace(read=io.BytesIO(b"content").read)) == b"content"


def test_a_pause_or_a_broken_response_is_not_the_end():
    with pytest.raises(BlockingIOError):
        read(SimpleNamespace(read=lambda _: None))
    received = io.BytesIO(b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf")
    response = http.client.HTTPResponse(SimpleNamespace(makefile=lambda _: received))
    response.begin()
    with pytest.raises(http.client.IncompleteRead):
        read(response)


@pytest.mark.parametrize("content", [b"1234", b"12345678"])
def test_a_retry_notices_a_source_that_has_not_rewound(content):
    file = SimpleNamespace(read=io.BytesIO(content).read, seekable=lambda: True, tell=lambda: 0, seek=lambda _: 0)
    reader = SourceReader(file, 4)
    next(reader.pieces())
    with pytest.raises(blocktree.Error, match="INTERRUPTED"):
        list(reader.pieces())


@pytest.mark.parametrize("content", [b"", b"1234", b"123456"])
def test_a_source_that_grows_after_its_end_gives_the_same_bytes(content):
    parts = [content]
    reader = SourceReader(parts, 4)
    list(reader.pieces())
    parts.append(b"appended")
    reader.verify()
    assert b"".join(reader.pieces()) == content
