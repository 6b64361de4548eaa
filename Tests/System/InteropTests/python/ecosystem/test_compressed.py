# SPDX-License-Identifier: Apache-2.0
"""The compressed file of `fsspec.open(…).open()` is stored like any other."""

import contextlib
import gc

import fsspec
import pytest
from fsspec.compression import available_compressions


@pytest.mark.parametrize("compression", [name for name in available_compressions() if name])
@pytest.mark.parametrize(("mode", "data"), [("wb", b"new"), ("wt", "new")])
def test_only_an_orderly_close_stores(
    bt: fsspec.AbstractFileSystem, path: str, compression: str, mode: str, data: bytes | str
) -> None:
    def opened() -> fsspec.core.OpenFile:
        return fsspec.open(f"bt://{path}", mode, compression=compression, timeout=300)

    opened().open().write(data)
    for make in (opened, lambda: opened().open()):
        with contextlib.suppress(KeyError), make() as file:
            file.write(data)
            raise KeyError
    gc.collect()
    assert bt.cat_file(path) == b"former"
    for context in (contextlib.nullcontext(), bt.transaction):
        bt.rm(path)
        with context:
            file = opened().open()
            file.write(data)
            file.close()
            del file
        with bt.open(path, compression=compression) as stored:
            assert stored.read() == b"new"
