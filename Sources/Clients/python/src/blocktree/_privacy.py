# SPDX-License-Identifier: Apache-2.0
"""Which names, contents or messages a call shows to its node."""

from __future__ import annotations

import enum
import functools
import posixpath
from collections.abc import Iterable, Iterator
from typing import Any
from urllib.parse import unquote, urlsplit

from google.protobuf.descriptor import FieldDescriptor

from ._encoding import Reader
from ._paths import is_within, parent

UNRESTRICTED_SERVICES: set[str] = {
    "blocktree.v1.InvitationService",
    "blocktree.v1.LinkService",
    "grpc.health.v1.Health",
    "grpc.reflection.v1.ServerReflection",
    "grpc.reflection.v1alpha.ServerReflection",
}
OPERATIONAL_SERVICES: set[str] = {
    f"blocktree.v1.{name}Service"
    for name in ("Backup", "Cluster", "Discovery", "Member", "Repair", "Sector", "Snapshot")
}
DISCOVERY: str = "/blocktree.v1.DiscoveryService/"
PATH_FIELDS: set[str] = {"existing", "from", "path", "scope", "source", "to"}
# The paths of these requests are relative to their field `directory`.
BASED_REQUESTS: set[str] = {"blocktree.v1.ReadFilesRequest", "blocktree.v1.TransactRequest"}
# These hold NODE@NUMBER.
ADDRESS_FIELDS: set[str] = {"actor", "actors", "open_file", "open_files"}


class Privacy(enum.Enum):
    #: Any node may get the call.
    UNRESTRICTED = enum.auto()
    #: The call needs an unrevoked key.
    OPERATIONAL = enum.auto()
    #: The call shows names, contents or messages.
    PRIVATE = enum.auto()

    @classmethod
    def of(cls, method: str, paths: Iterable[str], directory: str) -> Privacy:
        """`method` is /SERVICE/NAME, and `directory` is that of the node. Unknown services are private."""
        service: str = method[1:].partition("/")[0]
        if service in UNRESTRICTED_SERVICES or method == DISCOVERY + "GetNodeProof":
            return cls.UNRESTRICTED
        # A node knows its own directory, and those above.
        if method == DISCOVERY + "Find" and not all(is_within(directory, path) for path in paths):
            return cls.PRIVATE
        return cls.OPERATIONAL if service in OPERATIONAL_SERVICES else cls.PRIVATE


def paths_in(message: Any) -> Iterator[str]:
    """The paths in a request of our schema. A handle or an actor counts as its node's directory."""
    if not hasattr(message, "DESCRIPTOR"):
        yield "/"  # Serialized bytes can name any path.
        return
    if message.DESCRIPTOR.full_name in BASED_REQUESTS:
        yield from (posixpath.normpath(posixpath.join(message.directory, path)) for path in _relative_paths(message))
        return
    if message.DESCRIPTOR.full_name == "blocktree.v1.AddCredentialRequest" and not message.renews_caller:
        yield "/" if message.root_signature else _claimed_path(message.credential)
    for field in _fields_with_paths(message.DESCRIPTOR):
        value: Any = getattr(message, field.name)
        if field.message_type is None:
            for text in filter(None, [value] if isinstance(value, str) else value):
                yield text if field.name in PATH_FIELDS else parent(text.rpartition("@")[0])
        elif not field.has_presence or message.HasField(field.name):
            for inner in [value] if field.has_presence else value:
                yield from paths_in(inner)


def _relative_paths(request: Any) -> Iterator[str]:
    yield "."
    yield from getattr(request, "paths", ())
    yield from (check.path for check in getattr(request, "checks", ()))
    yield from (path for step in getattr(request, "steps", ()) for path in (step.path, step.rename_to))


@functools.lru_cache(maxsize=1024)
def _fields_with_paths(descriptor: Any) -> list[Any]:
    return [
        field
        for field in descriptor.fields
        if (field.type == FieldDescriptor.TYPE_STRING and field.name in PATH_FIELDS | ADDRESS_FIELDS)
        # An origin names the sender, and not the target.
        or (field.message_type is not None and field.name != "origin" and not field.message_type.GetOptions().map_entry)
    ]


def _claimed_path(credential: bytes) -> str:
    try:
        file: Reader = Reader(credential, b"credential-file")
        file.sized()
        return unquote(urlsplit(Reader(file.sized(), b"credential-marks").sized().decode()).path)
    except ValueError:
        return "/"
