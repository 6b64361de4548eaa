# SPDX-License-Identifier: Apache-2.0
"""python publish.py unix:SOCKET DIRECTORY FILE...: publishes local files together, in DIRECTORY/manifest.json."""

import json
import sys
import uuid
from pathlib import Path

import grpc
from blocktree.v1.filesystem_pb2 import ReadRequest, WriteHeader, WriteRequest
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub

address, directory, *sources = sys.argv[1:]
files: FilesystemServiceStub = FilesystemServiceStub(grpc.insecure_channel(address))
manifest_path: str = f"{directory}/manifest.json"
MIB: int = 1 << 20


def write(path: str, data: bytes, token: str = "") -> None:
    """Replaces the content that has this token. Without a token, the file must be new."""
    mode: str = "WRITE_MODE_REPLACE_UNCHANGED" if token else "WRITE_MODE_CREATE"
    header = WriteHeader(path=path, write_mode=mode, replaced_token=token)
    chunks = [WriteRequest(data=data[start : start + MIB]) for start in range(0, len(data), MIB)]
    files.Write(iter([WriteRequest(header=header), *chunks, WriteRequest(total_byte_count=len(data))]))


def read_manifest() -> tuple[dict[str, str], str]:
    try:
        parts = list(files.Read(ReadRequest(path=manifest_path)))
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.NOT_FOUND:
            raise
        return {}, ""
    return json.loads(b"".join(part.data for part in parts)), parts[0].info.content_token


# Readers find files only through the manifest, so they cannot see these yet.
stored: dict[str, str] = {}
for source in map(Path, sources):
    stored[source.name] = f"{directory}/{uuid.uuid4().hex}"
    write(stored[source.name], source.read_bytes())

while True:
    manifest, token = read_manifest()
    try:
        write(manifest_path, json.dumps(manifest | stored).encode(), token)
        break
    except grpc.RpcError as error:
        # If another publisher was faster, add the files to its manifest.
        if error.code() not in (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.ALREADY_EXISTS):
            raise
print("published:", *sorted(stored))
