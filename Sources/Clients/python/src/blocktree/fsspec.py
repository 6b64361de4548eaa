# SPDX-License-Identifier: Apache-2.0
"""The filesystem for `bt://` URLs in fsspec, and so in pandas and pyarrow. Needs the extra `blocktree[fsspec]`."""

from __future__ import annotations

import datetime
import glob
import os
import posixpath
import re
import shutil
from collections.abc import Callable
from typing import Any, BinaryIO, TypeVar

from fsspec.callbacks import DEFAULT_CALLBACK, Callback
from fsspec.compression import compr
from fsspec.core import get_compression
from fsspec.spec import AbstractBufferedFile, AbstractFileSystem
from fsspec.utils import stringify_path

from ._domain import Domain, connect
from ._errors import Error
from ._files import PIECE, OpenedFile
from ._pending import PendingFile
from ._source import Source, SourceReader
from .v1 import filesystem_pb2 as fs
from .v1 import types_pb2 as types
from .v1.filesystem_pb2_grpc import FilesystemServiceStub

Result = TypeVar("Result")

URL_PREFIX: re.Pattern[str] = re.compile(r"bt://(?:([a-z2-7]{52})(?=/|\Z))?")
TYPES: dict[int, str] = {
    types.FILE_TYPE_FILE: "file",
    types.FILE_TYPE_DIRECTORY: "directory",
    types.FILE_TYPE_SYMBOLIC_LINK: "link",
}


def split_url(url: Any) -> tuple[str | None, str]:
    """The id of the domain, if the URL has one, and the absolute path."""
    text = stringify_path(url)
    prefix = URL_PREFIX.match(text)
    names = text[prefix.end() if prefix else 0 :].split("/")
    return prefix[1] if prefix else None, "/" + "/".join(name for name in names if name not in ("", "."))


def describe(path: str, kind: int, info: fs.FileInfo) -> dict[str, Any]:
    return {
        "name": path,
        "type": TYPES.get(kind, "other"),
        "size": 0 if kind == types.FILE_TYPE_DIRECTORY else info.size,
        "mode": info.mode,
        "owner": info.owner,
        "created": info.created_ns / 1e9,
        "mtime": info.modified_ns / 1e9,
        "id": (info.file_id.generation, info.file_id.inode),
        "version": info.version,
    }


class BlocktreeFile(AbstractBufferedFile):
    """One version of a file, opened for reading through the caches of fsspec."""

    def __init__(self, filesystem: BlocktreeFileSystem, path: str, file: OpenedFile, **options: Any) -> None:
        self._file: OpenedFile = file
        super().__init__(filesystem, path, size=file.info.size, **options)

    def _fetch_range(self, start: int, end: int) -> bytes:
        self._file.seek(start)
        return self._file.read(max(min(end, self._file.info.size) - start, 0))

    def close(self) -> None:
        self._file.close()
        super().close()


class BlocktreeFileSystem(AbstractFileSystem):
    """The files of a domain, as `bt:///PATH` or `bt://DOMAIN/PATH`. Writing a file creates missing directories.

    The options are those of `blocktree.connect`. With `permanent`, replaced and removed files skip the trash.
    """

    protocol: str = "bt"
    root_marker: str = "/"

    def __init__(
        self,
        profile: str | os.PathLike[str] | None = None,
        *,
        process: str | None = None,
        address: str | None = None,
        timeout: float = 30.0,
        permanent: bool = False,
        domain_id: str | None = None,
        **options: Any,
    ) -> None:
        super().__init__(**options)
        self.domain: Domain = connect(profile, process=process, address=address, timeout=timeout)
        self._permanent: bool = permanent
        self._check_domain(domain_id)
        # The inherited methods must refuse URLs of other domains, too, which a class method cannot recognize.
        self.__dict__["_strip_protocol"] = self._path

    # Names

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        return [split_url(each)[1] for each in path] if isinstance(path, list) else split_url(path)[1]

    @staticmethod
    def _get_kwargs_from_urls(path: str) -> dict[str, str]:
        domain_id = split_url(path)[0]
        return {"domain_id": domain_id} if domain_id else {}

    def _path(self, url: Any) -> Any:
        if isinstance(url, list):
            return [self._path(each) for each in url]
        domain_id, path = split_url(url)
        self._check_domain(domain_id)
        return path

    def _check_domain(self, domain_id: str | None) -> None:
        profile = self.domain.profile
        if domain_id not in (None, profile.domain):
            raise ValueError(f"{profile.directory} is not a profile of the domain {domain_id}; pass one as `profile`")

    # Descriptions

    def info(self, path: str, **_: Any) -> dict[str, Any]:
        path = self._path(path)
        info = self.domain.stat(path)
        return describe(path, info.type, info)

    def ls(self, path: str, detail: bool = True, **_: Any) -> list[Any]:
        path = self._path(path)
        try:
            entries = sorted(self.domain.list(path, with_info=detail), key=lambda entry: entry.name)
        except NotADirectoryError:
            found = [self.info(path)]
        else:
            found = [describe(posixpath.join(path, entry.name), entry.type, entry.info) for entry in entries]
        return found if detail else [entry["name"] for entry in found]

    def exists(self, path: str, **_: Any) -> bool:
        """Unlike the inherited method, does not take an outage for a missing file."""
        return self.domain.exists(self._path(path))

    def lexists(self, path: str, **_: Any) -> bool:
        return self.domain.exists(self._path(path), follow=False)

    def isfile(self, path: str) -> bool:
        try:
            return self.domain.stat(self._path(path)).type == types.FILE_TYPE_FILE
        except (FileNotFoundError, NotADirectoryError):
            return False

    def created(self, path: str) -> datetime.datetime:
        return datetime.datetime.fromtimestamp(self.info(path)["created"], datetime.timezone.utc)

    def modified(self, path: str) -> datetime.datetime:
        return datetime.datetime.fromtimestamp(self.info(path)["mtime"], datetime.timezone.utc)

    # Directories

    def mkdir(self, path: str, create_parents: bool = True, **_: Any) -> None:
        if create_parents:
            self._with_parents(path, self.domain.make_directory)
        else:
            self.domain.make_directory(self._path(path))

    def makedirs(self, path: str, exist_ok: bool = False) -> None:
        if not exist_ok:
            self.mkdir(path)
        elif not self.isdir(path):
            self.domain.make_directory(self._path(path), parents=True)

    def rmdir(self, path: str) -> None:
        request = fs.RemoveRequest(path=self._path(path), kind=fs.REMOVE_KIND_DIRECTORY)
        request.prefers_trash = not self._permanent
        self.domain.stub(FilesystemServiceStub).Remove(request)

    def rm_file(self, path: str) -> None:
        self.domain.remove(self._path(path), permanent=self._permanent)

    def rm(self, path: str | list[str], recursive: bool = False, maxdepth: int | None = None) -> None:
        """Unlike the inherited method, leaves the target of a symbolic link alone."""
        paths = set(self.expand_path(path, maxdepth=maxdepth))
        for top in list(paths):
            if recursive and self.domain.stat(top, follow=False).type == types.FILE_TYPE_DIRECTORY:
                paths.update(self.find(top, maxdepth=maxdepth, withdirs=True))
        for each in sorted(paths, reverse=True):
            self.rm_file(each)

    def mv(self, path1: Any, path2: Any, recursive: bool = False, maxdepth: int | None = None, **options: Any) -> None:
        """Renames one file or directory atomically. Copies and removes several, and between clusters."""
        source, target = self._path(path1), self._path(path2)
        if source == target:
            return
        is_single = isinstance(source, str) and isinstance(target, str) and not glob.has_magic(source)
        if is_single and maxdepth is None and not str(path1).endswith("/"):
            if str(path2).endswith("/") or self.isdir(target):
                target = posixpath.join(target, posixpath.basename(source))
            self.domain.stat(source, follow=False)  # Create no directories for a missing source.
            try:
                self._with_parents(target, lambda to: self.domain.rename(source, to, permanent=self._permanent))
                return
            except Error as error:
                if error.reason != "CROSS_GENERATION":
                    raise
        super().mv(path1, path2, recursive=recursive, maxdepth=maxdepth, **options)

    def _with_parents(self, url: str, create: Callable[[str], Result]) -> Result:
        path = self._path(url)
        try:
            return create(path)
        except FileNotFoundError:
            self.domain.make_directory(self._parent(path), parents=True)
        return create(path)

    # Contents

    def open(
        self,
        path: str,
        mode: str = "rb",
        block_size: int | None = None,
        cache_options: dict[str, Any] | None = None,
        compression: str | None = None,
        **options: Any,
    ) -> Any:
        compression = get_compression(self._path(path), compression)
        if compression is None or "r" in mode or "b" not in mode:
            return super().open(path, mode, block_size, cache_options, compression, **options)
        # The inherited method leaves it to garbage collection to close the file below a compressor.
        file: PendingFile = super().open(path, mode, **options)

        def store(content: BinaryIO) -> fs.FileInfo | None:
            with file, compr[compression](file, mode="w") as compressor:
                shutil.copyfileobj(content, compressor)
            return file.info

        return PendingFile(file.path, store)

    def _open(
        self,
        path: str,
        mode: str = "rb",
        block_size: int | None = None,
        autocommit: bool = True,
        cache_options: dict[str, Any] | None = None,
        **options: Any,
    ) -> BlocktreeFile | PendingFile:
        if mode == "rb":
            path = self._path(path)
            caching = {"cache_type": options.get("cache_type", "readahead"), "cache_options": cache_options}
            return BlocktreeFile(self, path, self.domain.open(path), block_size=block_size, **caching)
        file: PendingFile = self._with_parents(path, lambda to: self.domain.open(to, mode, permanent=self._permanent))
        file.autocommit = autocommit
        return file

    def pipe_file(self, path: str, value: bytes, mode: str = "overwrite", **_: Any) -> None:
        self._write(path, value, mode)

    def put_file(
        self, lpath: str, rpath: str, callback: Callback = DEFAULT_CALLBACK, mode: str = "overwrite", **_: Any
    ) -> None:
        if os.path.isdir(lpath):
            self.makedirs(rpath, exist_ok=True)
            return
        size = os.path.getsize(lpath)
        callback.set_size(size)
        with open(lpath, "rb") as file:
            self._write(rpath, file, mode)
        callback.relative_update(size)

    def cp_file(self, path1: str, path2: str, **_: Any) -> None:
        if self.isdir(path1):
            self.makedirs(path2, exist_ok=True)
            return
        with self.domain.open(self._path(path1)) as file:
            # `mv` would remove the only copy next.
            if self.exists(path2) and self.domain.stat(self._path(path2)).file_id == file.info.file_id:
                raise shutil.SameFileError(f"{path1} and {path2} are the same file")
            self._write(path2, file, "overwrite")

    def _write(self, url: str, source: Source, mode: str) -> None:
        path = self._path(url)
        if self._intrans:
            with self.open(path, "xb" if mode == "create" else "wb") as file:
                file.writelines(SourceReader(source, PIECE).pieces())
        else:
            self.makedirs(self._parent(path), exist_ok=True)
            self.domain.write(path, source, create=mode == "create", permanent=self._permanent)
