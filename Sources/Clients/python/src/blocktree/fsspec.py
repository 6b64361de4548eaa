# SPDX-License-Identifier: Apache-2.0
"""The filesystem for `bt://` URLs in fsspec, and so in pandas and pyarrow. Needs the extra `blocktree[fsspec]`."""

from __future__ import annotations

import contextlib
import datetime
import functools
import glob
import hashlib
import io
import itertools
import os
import pathlib
import re
import shutil
import sys
from collections.abc import Callable, Iterator
from typing import Any, BinaryIO, TypeVar

from fsspec.callbacks import DEFAULT_CALLBACK, Callback
from fsspec.compression import compr
from fsspec.core import get_compression
from fsspec.implementations.local import make_path_posix, trailing_sep
from fsspec.spec import AbstractFileSystem
from fsspec.utils import isfilelike, stringify_path

from ._batches import COUNT_MIN
from ._compressed import adapt_codecs
from ._copied_access import copy_mode, require_no_more_members, unshared_mode, upload_mode
from ._domain import Domain, connect, warn_stale
from ._files import FILE_SIZE_MAX, PIECE, OpenedFile
from ._fsspec_batches import copy_ahead, pipe_ahead, put_ahead
from ._fsspec_files import BlocktreeFile as BlocktreeFile
from ._fsspec_files import BlocktreeTransaction
from ._listing import Listing
from ._local_target import local_target
from ._many_files import ManyFiles, Outcomes, next_change
from ._move import Move
from ._node_copy import copy_at_node
from ._pairs import PathLists, Paths, as_list, copy_pairs, move_pairs, searched_pairs
from ._pending import PendingFile, PendingText
from ._search import Search, depth_limit
from ._source import Source, SourceReader
from ._trees import DomainTree, Entry, LocalTree, file_id
from ._upload import SMALL, write_header
from .v1 import filesystem_pb2 as fs
from .v1.filesystem_pb2_grpc import FilesystemServiceStub
from .v1.types_pb2 import FILE_TYPE_DIRECTORY

Result = TypeVar("Result")

URL_PREFIX: re.Pattern[str] = re.compile(r"bt://(?:([a-z2-7]{52})(?=/|\Z))?")
LOCAL: Search = Search(LocalTree(), follows=True, enters_links=True)


def split_url(url: Any) -> tuple[str | None, str]:
    """The id of the domain, if the URL has one, and the absolute path."""
    text = stringify_path(url)
    prefix = URL_PREFIX.match(text)
    names = text[prefix.end() if prefix else 0 :].split("/")
    return prefix[1] if prefix else None, "/" + "/".join(name for name in names if name not in ("", "."))


def with_slashes(paths: Any, absolute: Callable[[Any], str]) -> Paths:
    """Makes one or several paths absolute, and keeps a slash at their end."""

    def convert(path: Any) -> str:
        return absolute(path).rstrip("/") + "/" if trailing_sep(stringify_path(path)) else absolute(path)

    return convert(paths) if isinstance(paths, (str, os.PathLike)) else [convert(path) for path in paths]


@contextlib.contextmanager
def completely(file: PendingFile) -> Iterator[PendingFile]:
    """Closes a file. Even the `sys.exit(0)` of a signal handler must not store a part of a copy."""
    with file:
        try:
            yield file
        except BaseException:
            file._abandon("its copy was interrupted")
            raise


class BlocktreeFileSystem(AbstractFileSystem):
    """The files of a domain, as `bt:///PATH` or `bt://DOMAIN/PATH`. Writing a file creates missing directories.

    The options are those of `blocktree.connect`. With `permanent`, replaced and removed files skip the trash.

    The inherited searches hide errors, and take every name with brackets for a pattern. So none of them is used.
    The methods for one file get the results of batches in `_ahead`, which has one item for each call.
    """

    protocol: str = "bt"
    root_marker: str = "/"
    transaction_type: type = BlocktreeTransaction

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
        self._contents: Search = Search(DomainTree(self.domain, is_copied=True), follows=True, enters_links=True)
        # Removals and moves change a link itself, and never its target.
        self._names: Search = Search(DomainTree(self.domain), follows=False)
        self._many: ManyFiles = ManyFiles(self.domain, permanent)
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
        listing: Listing = Listing(self.domain, detail=True)
        return listing.describe(listing.target(self._path(path)))

    def exists(self, path: str, **_: Any) -> bool:
        return self._names.stat(self._path(path), follow=True) is not None

    def lexists(self, path: str, **_: Any) -> bool:
        return self._names.lookup(self._path(path)) is not None

    def isfile(self, path: str) -> bool:
        return bool((entry := self._names.stat(self._path(path), follow=True)) and entry.type == "file")

    def isdir(self, path: str) -> bool:
        return bool((entry := self._names.stat(self._path(path), follow=True)) and entry.is_directory)

    def islink(self, path: str) -> bool:
        return bool((entry := self._names.lookup(self._path(path))) and entry.is_link)

    def ukey(self, path: str) -> str:
        """Stands for one content of a file, even after a restore."""
        info: fs.FileInfo = self.domain.stat(self._path(path))
        return hashlib.sha256(info.content_token.encode()).hexdigest()

    def checksum(self, path: str) -> int:
        return int(self.ukey(path)[:32], 16)

    def created(self, path: str) -> datetime.datetime:
        return datetime.datetime.fromtimestamp(self.info(path)["created"], datetime.timezone.utc)

    def modified(self, path: str) -> datetime.datetime:
        return datetime.datetime.fromtimestamp(self.info(path)["mtime"], datetime.timezone.utc)

    # Searches

    def ls(self, path: str, detail: bool = True, on_stale: Callable[[str], object] = warn_stale, **_: Any) -> Any:
        listing: Listing = Listing(self.domain, detail)
        try:
            entries: list[Entry] = listing.tree.entries(self._path(path), on_stale)
        except NotADirectoryError:
            entries = [listing.tree.stat(self._path(path), follow=False)]
        return (
            list(listing.result(map(listing.search.resolved, entries)).values()) if detail else listing.result(entries)
        )

    def walk(
        self, path: str, maxdepth: int | None = None, topdown: bool = True, on_error: Any = None, **options: Any
    ) -> Iterator[Any]:
        """Raises the error of a directory that cannot be read, unless `on_error` is "omit" or a function."""
        listing: Listing = Listing(self.domain, options.get("detail", False), on_error)
        if top := listing.top(self._path(path)):
            yield from listing.walk(top, depth_limit(maxdepth), topdown)

    def find(
        self, path: str, maxdepth: int | None = None, withdirs: bool = False, detail: bool = False, **options: Any
    ) -> Any:
        # pyarrow reads local datasets with its own code, which enters links. It passes the same arguments as fsspec's
        # rsync, which deletes the results, so only the caller tells them apart.
        is_dataset: bool = sys._getframe(1).f_globals.get("__name__") == "pyarrow.fs"
        listing: Listing = Listing(self.domain, detail, options.get("on_error"), enters_links=is_dataset)
        top: Entry | None = listing.top(self._path(path))
        found: list[Entry] = [top] if top and (withdirs or not top.is_directory) else []
        found += listing.search.below(top, depth_limit(maxdepth)) if top else []
        return listing.result(entry for entry in found if withdirs or not listing.search.enters(entry))

    def glob(self, path: str, maxdepth: int | None = None, **options: Any) -> Any:
        listing: Listing = Listing(self.domain, options.get("detail", False), options.get("on_error"))
        pattern: str = str(with_slashes(path, self._path))
        if not glob.has_magic(pattern):
            return listing.result(filter(None, [listing.top(self._path(path))]))
        found: list[Entry] = listing.search.matches(pattern, depth_limit(maxdepth))
        return listing.result(entry for entry in found if options.get("withdirs", True) or not entry.is_directory)

    def du(
        self, path: str, total: bool = True, maxdepth: int | None = None, withdirs: bool = False, **options: Any
    ) -> Any:
        found: dict[str, Any] = self.find(path, maxdepth, withdirs, detail=True, **options)
        sizes: dict[str, int] = {name: details["size"] for name, details in found.items()}
        return sum(sizes.values()) if total else sizes

    def expand_path(
        self, path: Any, recursive: bool = False, maxdepth: int | None = None, assume_literal: bool = False, **_: Any
    ) -> list[str]:
        paths: list[str] = self._path(as_list(with_slashes(path, self._path)))
        return sorted(Search(DomainTree(self.domain), follows=True).paths(paths, recursive, maxdepth, assume_literal))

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
        request = fs.RemoveRequest(path=self._path(path), kind=fs.REMOVE_KIND_DIRECTORY, permanent=self._permanent)
        self.domain.stub(FilesystemServiceStub).Remove(request)

    def rm_file(self, path: str) -> None:
        if self._intrans and self.transaction.copies and (entry := self._names.lookup(self._path(path))):
            self.transaction.store_copies(entry.id)
        self.domain.remove(self._path(path), permanent=self._permanent)

    def rm(self, path: str | list[str], recursive: bool = False, maxdepth: int | None = None) -> None:
        selected: dict[str, bool] = self._names.paths(as_list(with_slashes(path, self._path)), recursive, maxdepth)
        if self._intrans and self.transaction.copies:
            for each in sorted(selected, reverse=True):
                self.rm_file(each)
        else:
            self._many.remove(selected, has_whole_trees=recursive and maxdepth is None)

    def mv(self, path1: Any, path2: Any, recursive: bool = False, maxdepth: int | None = None, **_: Any) -> None:
        """Renames each file or directory atomically. Copies and removes only between clusters."""
        source, target = with_slashes(path1, self._path), with_slashes(path2, self._path)
        if source != target:
            Move(self.domain, self._permanent).run(move_pairs(self._names, source, target, recursive, maxdepth))

    def copy(
        self,
        path1: Any,
        path2: Any,
        recursive: bool = False,
        maxdepth: int | None = None,
        on_error: str | None = None,
        **options: Any,
    ) -> None:
        source, target = with_slashes(path1, self._path), with_slashes(path2, self._path)
        if on_error == "ignore" and isinstance(target, str):
            kept: list[str] = [path for path in as_list(source) if glob.has_magic(path) or self.lexists(path)]
            source = source if kept == [source] else kept
        pairs: PathLists = copy_pairs(self._contents, source, self._contents, target, recursive, maxdepth)
        stat: Callable[[str], fs.FileInfo] = functools.cache(self.domain.stat)
        for directory, receiver in searched_pairs(self._contents, source, pairs):
            require_no_more_members(self.domain, directory, stat(directory), receiver)
        sources, targets = map(self._path, pairs)
        ahead: Outcomes | None = None if self._intrans else copy_ahead(self.domain, self._many, sources, targets)
        super().copy(*pairs, on_error=on_error or "raise", _ahead=ahead, **options)

    def get(
        self,
        rpath: Any,
        lpath: Any,
        recursive: bool = False,
        callback: Callback = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **options: Any,
    ) -> None:
        if isinstance(rpath, list) and isinstance(lpath, list) and len(rpath) == len(lpath):
            self._get(rpath, lpath, callback, options)  # The targets can be open files.
            return
        source, target = with_slashes(rpath, self._path), with_slashes(lpath, make_path_posix)
        pairs: PathLists = copy_pairs(self._contents, source, LOCAL, target, recursive, maxdepth)
        for path in pairs[1] if isinstance(target, str) else ():
            # On Windows, a name of the domain can contain a separator.
            if not pathlib.Path(os.path.abspath(path)).is_relative_to(os.path.abspath(str(target))):
                raise ValueError(f"cannot copy to {path}, which is outside {target}")
        self._get(*pairs, callback, options)

    def _get(self, sources: list[str], targets: list[Any], callback: Callback, options: dict[str, Any]) -> None:
        ahead = None if any(map(isfilelike, targets)) else self._read_ahead(sources, options)
        super().get(sources, targets, callback=callback, _ahead=ahead, **options)

    def _read_ahead(self, urls: list[str], options: dict[str, Any]) -> Iterator[fs.ReadResponse | None]:
        """Options can select a range or a compression, which only single reads apply."""
        return itertools.repeat(None) if options or len(urls) < COUNT_MIN else self._many.read(self._path(urls))

    def put(
        self,
        lpath: Any,
        rpath: Any,
        recursive: bool = False,
        callback: Callback = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **options: Any,
    ) -> None:
        source, target = with_slashes(lpath, make_path_posix), with_slashes(rpath, self._path)
        sources, targets = copy_pairs(LOCAL, source, self._contents, target, recursive, maxdepth)
        create: bool = options.get("mode") == "create"
        ahead: Outcomes | None = None if self._intrans else put_ahead(self._many, sources, self._path(targets), create)
        super().put(sources, targets, callback=callback, _ahead=ahead, **options)

    def pipe(self, path: Any, value: Any = None, **options: Any) -> None:
        if isinstance(path, dict) and not self._intrans:
            create: bool = options.get("mode") == "create"
            options["_ahead"] = pipe_ahead(self._many, self._path(list(path)), list(path.values()), create)
        super().pipe(path, value, **options)

    def cat(self, path: Any, recursive: bool = False, on_error: str = "raise", **options: Any) -> Any:
        paths: list[str] = self.expand_path(path, recursive, **options)
        if not isinstance(path, list) and len(paths) == 1 and paths[0] == self._path(path):
            return self.cat_file(paths[0], **options)
        contents: dict[str, Any] = {}
        for each, response in zip(paths, self._read_ahead(paths, options), strict=False):
            try:
                contents[each] = response.data if response else self.cat_file(each, **options)
            except Exception as error:
                if on_error == "raise":
                    raise
                if on_error == "return":
                    contents[each] = error
        return contents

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
        if "r" not in mode and "b" not in mode:
            text: list[Any] = [options.pop(name, None) for name in ("encoding", "errors", "newline")]
            return PendingText(self.open(path, mode.replace("t", "") + "b", compression=compression, **options), *text)
        if compression is None or "r" in mode:
            return super().open(path, mode, block_size, cache_options, compression, **options)
        # The inherited method leaves it to garbage collection to close the file below a compressor.
        file: PendingFile = super().open(path, mode, **options)

        def store(content: BinaryIO) -> fs.FileInfo | None:
            with completely(file), compr[compression](file, mode="w") as compressor:
                shutil.copyfileobj(content, compressor)
            return file.info

        return PendingFile(file.path, store, cancellation=file._cancellation)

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
            caching = {"cache_type": options.get("cache_type", "none"), "cache_options": cache_options}
            length: int = FILE_SIZE_MAX if options.get("reads_all") else 0
            opened: OpenedFile = self.domain._download(path, length=length, stays_open=not length)
            return BlocktreeFile(self, path, opened, block_size=block_size, **caching)
        file: PendingFile = self._with_parents(path, lambda to: self.domain.open(to, mode, permanent=self._permanent))
        file.autocommit = autocommit
        adapt_codecs()
        return file

    def cat_file(self, path: str, start: int | None = None, end: int | None = None, **options: Any) -> Any:
        if options.get("compression"):
            return super().cat_file(path, start, end, **options)
        start, end = int(start or 0), FILE_SIZE_MAX if end is None else int(end)
        # A negative position needs the size first.
        length: int = max(end - start, 0) if start >= 0 else 0
        with self.domain._download(self._path(path), max(start, 0), length) as file:
            start, end, _ = slice(start, end).indices(file.info.size)
            file.raw.seek(start)
            return file.raw.read_to(end)

    def read_text(self, path: str, *arguments: Any, **options: Any) -> Any:
        return super().read_text(path, *arguments, reads_all=True, **options)

    def get_file(
        self,
        rpath: str,
        lpath: Any = None,
        callback: Callback = DEFAULT_CALLBACK,
        outfile: Any = None,
        _ahead: Iterator[fs.ReadResponse | None] | None = None,
        **options: Any,
    ) -> None:
        """Leaves no partial file, which the caches of fsspec would take for the whole one."""
        response: fs.ReadResponse | None = next(_ahead) if _ahead else None
        if outfile is not None or isfilelike(lpath):
            super().get_file(rpath, lpath, callback, outfile, reads_all=True, **options)
            return
        original: fs.FileInfo = response.info if response else self.domain.stat(self._path(rpath))
        if original.type == FILE_TYPE_DIRECTORY:
            os.makedirs(lpath, unshared_mode(original) or 0o777, exist_ok=True)
            return
        with (
            io.BytesIO(response.data) if response else self.open(rpath, "rb", reads_all=True, **options) as source,
            local_target(os.fsdecode(lpath), unshared_mode(original) or 0o666) as target,
        ):
            callback.set_size(original.size if response else getattr(source, "size", None))
            while piece := source.read(self.blocksize):
                callback.relative_update(target.write(piece))

    def pipe_file(
        self, path: str, value: bytes, mode: str = "overwrite", _ahead: Outcomes | None = None, **_: Any
    ) -> None:
        if not next_change(_ahead):
            self._write(path, value, mode)

    def put_file(
        self,
        lpath: str,
        rpath: str,
        callback: Callback = DEFAULT_CALLBACK,
        mode: str = "overwrite",
        _ahead: Outcomes | None = None,
        **_: Any,
    ) -> None:
        if done := next_change(_ahead):
            callback.set_size(done.byte_count)
            callback.relative_update(done.byte_count)
        elif not os.path.isdir(lpath):
            size = os.path.getsize(lpath)
            callback.set_size(size)
            with open(lpath, "rb") as file:
                self._write(rpath, file, mode, upload_mode(lpath))
            callback.relative_update(size)
        elif not _ahead:
            self._copy_directory(self._path(rpath), upload_mode(lpath))

    def cp_file(self, path1: str, path2: str, _ahead: Outcomes | None = None, **_: Any) -> None:
        if next_change(_ahead):
            return
        source, target = self._path(path1), self._path(path2)
        original: fs.FileInfo = self.domain.stat(source)
        if original.type == FILE_TYPE_DIRECTORY:
            require_no_more_members(self.domain, source, original, target)
            self._copy_directory(target, copy_mode(self.domain, original, target))
            return
        if (present := self._names.stat(target, follow=True)) and present.id == file_id(original):
            raise shutil.SameFileError(f"{path1} and {path2} are the same file")
        if original.size > SMALL and not self._intrans and self._copy_at_node(source, original, target):
            return
        with self.domain._download(source) as file:
            self._write(path2, file, "overwrite", copy_mode(self.domain, file.info, target))
            if self._intrans:
                self.transaction.copies.setdefault(file_id(file.info), []).append(self.transaction.files[-1])

    def _copy_at_node(self, source: str, original: fs.FileInfo, target: str) -> bool:
        # Without a mode, the copy would get the permissions of its source.
        mode: int = copy_mode(self.domain, original, target) or 0o644
        header: fs.WriteHeader = write_header(False, mode, None, self._permanent)
        header.path = target
        self.makedirs(self._parent(target), exist_ok=True)
        request = fs.CopyRequest(source=source, source_token=original.content_token, header=header)
        return copy_at_node(self.domain._router, self.domain.timeout, request)

    def _copy_directory(self, target: str, mode: int | None) -> None:
        if not self.isdir(target):
            self.makedirs(self._parent(target), exist_ok=True)
            self.domain.make_directory(target, parents=True, mode=mode)

    def _write(self, url: str, source: Source, mode: str, permissions: int | None = None) -> None:
        """`permissions` are the mode bits of a new file."""
        path = self._path(url)

        def store(content: Source) -> fs.FileInfo:
            create: bool = mode == "create"
            return self.domain.write(path, content, create=create, mode=permissions, permanent=self._permanent)

        if self._intrans:
            with completely(self.open(path, "xb" if mode == "create" else "wb")) as file:
                file._store = store
                file.writelines(SourceReader(source, PIECE).pieces())
        else:
            self.makedirs(self._parent(path), exist_ok=True)
            store(source)
