# SPDX-License-Identifier: Apache-2.0
"""Fixtures for a running node. BLOCKTREE_PROFILE names the caller, who works in TEST_FOLDER or the root."""

import os
import socket
import uuid

import blocktree
import fsspec
import pytest
from blocktree.v1.filesystem_pb2 import MakeSymbolicLinkRequest
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub


@pytest.fixture(scope="session")
def domain():
    with blocktree.connect(timeout=300) as domain:
        yield domain


@pytest.fixture
def unreachable(domain):
    """A domain whose only node accepts connections, and never responds."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        profile = blocktree.Profile(domain.profile.directory)
        address = f"127.0.0.1:{server.getsockname()[1]}"
        profile.processes = {next(iter(profile.processes)): [address]}
        with blocktree.connect(profile, address=address, timeout=3000) as silent:
            yield silent


@pytest.fixture
def folder(domain):
    path = f"{os.environ.get('TEST_FOLDER', '')}/ecosystem/{uuid.uuid4().hex}"
    domain.make_directory(path, parents=True)
    return path


@pytest.fixture
def path(domain, folder):
    """A file with the content "former"."""
    domain.write(f"{folder}/file", b"former")
    return f"{folder}/file"


@pytest.fixture
def bt():
    return fsspec.filesystem("bt", timeout=300)


@pytest.fixture
def files(domain):
    return domain.stub(FilesystemServiceStub)


@pytest.fixture
def link(files):
    return lambda target, path: files.MakeSymbolicLink(MakeSymbolicLinkRequest(path=path, target=target))
