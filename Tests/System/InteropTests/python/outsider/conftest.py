# SPDX-License-Identifier: Apache-2.0
"""Generates the stubs from Schema/. They hide the installed package `blocktree`, so this folder cannot import it."""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from grpc_tools import protoc


def pytest_configure(config: pytest.Config) -> None:
    stubs = TemporaryDirectory()
    config.add_cleanup(stubs.cleanup)
    schema = Path(__file__).parents[5] / "Schema"
    files = [f"blocktree/v1/{name}.proto" for name in ("types", "inode", "directory", "sector")]
    options = [f"-I{schema}", f"--python_out={stubs.name}", f"--grpc_python_out={stubs.name}"]
    assert protoc.main(["protoc", *options, *files]) == 0
    Path(stubs.name, "blocktree/__init__.py").touch()
    sys.path.insert(0, stubs.name)
