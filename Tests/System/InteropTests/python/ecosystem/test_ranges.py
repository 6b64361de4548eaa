# SPDX-License-Identifier: Apache-2.0
"""Reading a part of a file transfers little more than that part. A proxy counts the bytes."""

import io
import pathlib
import random
import runpy

import fsspec
import pyarrow
import pyarrow.parquet
import pytest

Proxy = runpy.run_path(pathlib.Path(__file__).parents[3] / "Clients/proxy.py")["Proxy"]
CONTENT = random.Random(1).randbytes(2 << 20)


@pytest.fixture(scope="module")
def measure(domain):
    """Gives the result of a function of the filesystem, and the number of bytes that it has received."""
    process, addresses = next(iter(domain.profile.processes.items()))
    host, port = addresses[0].rsplit(":", 1)
    proxy = Proxy(("127.0.0.1", 0), (host, int(port)))
    bt = fsspec.filesystem("bt", process=process, address=f"127.0.0.1:{proxy.port}", timeout=300)
    # The check for revocations would add the bytes of a proof, once a minute.
    bt.domain._router.dialer.checks.close()

    def run(action):
        bt.info("/")
        before = proxy.received_byte_count
        result = action(bt)
        bt.info("/")  # Its answer follows the data that is in transit.
        return result, proxy.received_byte_count - before

    yield run
    bt.domain.close()


def test_only_the_range_is_transferred(domain, path, measure):
    domain.write(path, CONTENT)
    for action, expected, excess in [
        (lambda bt: bt.open(path).read(0), b"", 0),
        (lambda bt: bt.cat_file(path, 1000, 1100), CONTENT[1000:1100], 0),
        (lambda bt: bt.cat_file(path, -100, -1), CONTENT[-100:-1], 0),
        (lambda bt: bt.read_block(path, 7, 500_000), CONTENT[7:500_007], 8192),
        (lambda bt: bt.open(path).readline(), io.BytesIO(CONTENT).readline(), 8192),
        (lambda bt: bt.domain.open(path).read(50_000), CONTENT[:50_000], 8192),
    ]:
        result, count = measure(action)
        assert result == expected
        assert len(expected) < count < 1.01 * len(expected) + excess + 2000


def test_consecutive_reads_need_few_requests(bt, path, monkeypatch):
    bt.pipe(path, CONTENT)
    calls, original = [], bt.domain._router.call
    monkeypatch.setattr(bt.domain._router, "call", lambda *given, **named: calls.append(1) or original(*given, **named))
    assert list(bt.open(path)) == list(io.BytesIO(CONTENT))
    assert len(calls) <= 10


def test_random_reads_equal_those_of_a_local_file(bt, path):
    bt.pipe(path, CONTENT)
    choices, both = random.Random(1), [bt.open(path), io.BytesIO(CONTENT)]
    for _ in range(200):
        number = choices.randrange(1 << choices.randrange(23))
        name, *arguments = choices.choice([("seek", number), ("seek", number, 1), ("read", number // 8), ("readline",)])
        assert len({getattr(file, name)(*arguments) for file in both}) == 1


@pytest.mark.parametrize("group_count", [1, 10])
def test_one_of_ten_parquet_columns_transfers_at_most_a_third(bt, path, measure, group_count):
    choices, rows = random.Random(1), 100_000
    buffers = {f"c{number}": [None, pyarrow.py_buffer(choices.randbytes(8 * rows))] for number in range(10)}
    table = pyarrow.table(
        {name: pyarrow.Array.from_buffers(pyarrow.int64(), rows, each) for name, each in buffers.items()}
    )
    pyarrow.parquet.write_table(table, path, filesystem=bt, row_group_size=rows // group_count)
    column, count = measure(lambda bt: pyarrow.parquet.read_table(path, columns=["c3"], filesystem=bt))
    print(f"{group_count} row groups: {count} of {bt.size(path)} bytes")
    assert column == table.select(["c3"])
    assert bt.size(path) / 11 < count <= bt.size(path) / 3
