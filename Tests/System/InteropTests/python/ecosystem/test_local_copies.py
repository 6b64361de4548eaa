# SPDX-License-Identifier: Apache-2.0
"""Copies between the domain and the local disk."""

from pathlib import Path

import pytest
from blocktree.fsspec import BlocktreeFileSystem
from fsspec.callbacks import Callback


class Interruption(Callback):
    def relative_update(self, inc: int = 1) -> None:
        raise TimeoutError


def test_an_interrupted_download_changes_nothing(bt: BlocktreeFileSystem, path: str, tmp_path: Path) -> None:
    (tmp_path / "present").write_text("mine")
    for name in "present", "new":
        with pytest.raises(TimeoutError):
            bt.get_file(path, tmp_path / name, Interruption())
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"present": "mine"}


@pytest.mark.parametrize("size", [0, 3, 9])
def test_a_download_reaches_an_open_file(bt: BlocktreeFileSystem, path: str, tmp_path: Path, size: int) -> None:
    (tmp_path / "file").write_bytes(bytes(size))
    with open(tmp_path / "file") as file:
        bt.get(path, file.name)
        assert file.read() == "former"


def test_private_files_stay_private(bt: BlocktreeFileSystem, folder: str, tmp_path: Path) -> None:
    (tmp_path / "keys").mkdir(0o700)
    (tmp_path / "keys/key").touch(0o600)
    bt.put(tmp_path / "keys", f"{folder}/keys", recursive=True)
    bt.get(f"{folder}/keys", tmp_path / "copy", recursive=True)
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in ("copy", "copy/key")] == [0o700, 0o600]
