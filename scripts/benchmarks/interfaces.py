# SPDX-License-Identifier: Apache-2.0
"""Many small operations through fsspec, WebDAV and a mount, for Blocktree, sshfs and rclone's WebDAV server."""

import base64
import http.client
import os
import random
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from xml.etree import ElementTree

from .cluster import Cluster
from .files import SMALL_BYTES, make_mixed_tree, make_tree
from .network import LOOPBACK
from .programs import JOB_TIMEOUT, Argument, Failure, background, run, seconds, wait_until
from .report import Column
from .sshfs import sshfs_mounts
from .systems import mounted

INTERFACES: list[str] = ["fsspec", "propfind", "scattered"]
FSSPEC_CLIENT: Path = Path(__file__).with_name("fsspec_client.py")
WEBDAV_PORT: int = 7500
LISTED_FILE_BYTES: int = 100
# The scattered writes change this share of their file.
SCATTERED_SHARE: float = 1 / 8


@dataclass
class Interfaces:
    """Each public method starts one system in `top`, and measures those of `parts` that apply to it."""

    top: Path
    column: Column
    parts: list[str]
    files: int
    names: int
    writes: int

    def blocktree(self, programs: Path, python: Path | None) -> None:
        """`python` has the package of the same release. Without it, fsspec is not measured."""
        with Cluster(programs, self.top) as cluster:
            cluster.grow(3)
            cluster.btrpc("trash", "keep", "/", "30d")
            if "fsspec" in self.parts and python:
                with self.column.attempt("fsspec"):
                    command: list[Argument] = ["env", f"BLOCKTREE_PROFILE={cluster.profile}", python]
                    self._fsspec(command, "bt", writer=Path("/"), reader=Path("/"), cluster=cluster)
            if "propfind" in self.parts:
                with self.column.attempt("propfind"):
                    self._propfind_at_blocktree(cluster)
            if "scattered" in self.parts:
                with self.column.attempt("scattered"), mounted(cluster, defers=False) as folder:
                    self._scattered(
                        folder, lambda name, to: cluster.btrpc("get", f"/{folder.name}/{name}", to), cluster
                    )

    def sshfs(self, python: Path) -> None:
        with sshfs_mounts(self.top, LOOPBACK) as (writer, reader):
            if "fsspec" in self.parts:
                with self.column.attempt("fsspec"):
                    self._fsspec([python], "file", writer, reader)
            if "scattered" in self.parts:
                with self.column.attempt("scattered"):
                    self._scattered(writer, lambda name, to: shutil.copyfile(reader / name, to))

    def rclone(self) -> None:
        log: Path = self.top / "log"
        with background("rclone", "serve", "webdav", f"--addr=127.0.0.1:{WEBDAV_PORT}", self._flat(), log=log):
            wait_until("rclone listens", lambda: "started on" in log.read_text(), timeout=20)
            self._propfind("/", {})

    def _fsspec(
        self, python: list[Argument], protocol: str, writer: Path, reader: Path, cluster: Cluster | None = None
    ) -> None:
        """`writer` and `reader` name the same folder. `get` verifies `put`, and `cat` verifies `copy`."""

        def measure(job: str, *paths: Path) -> None:
            duration: float = float(run(*python, "-I", FSSPEC_CLIENT, protocol, job, *paths))
            rates[job] = self.files / duration

        rates: dict[str, float] = {}
        tree: Path = make_mixed_tree(self.top / "tree", self.files)
        run("sync", "--file-system", tree)
        with self._counting_commits("fsspec put", cluster):
            measure("put", tree, writer / "tree")
        measure("get", reader / "tree", self.top / "fetched")
        run("diff", "-rq", tree, self.top / "fetched")
        with self._counting_commits("fsspec copy", cluster):
            measure("copy", writer / "tree", writer / "copy")
        measure("cat", reader / "copy", tree)
        with self._counting_commits("fsspec rm", cluster):
            measure("rm", writer / "copy")
        for job, rate in rates.items():
            self.column.add(f"fsspec {job}, files/s", rate)

    def _propfind_at_blocktree(self, cluster: Cluster) -> None:
        cluster.btrpc("put", "-r", self._flat(), "/flat")
        log, password = self.top / "web.log", self.top / "password"
        options: list[Argument] = ["--port", str(WEBDAV_PORT), "--password-file", password, "--no-browser"]
        with background(*cluster.command, "web", *options, log=log):
            wait_until("the web server listens", lambda: "/dav/" in log.read_text(), timeout=20)
            login: bytes = base64.b64encode(b"blocktree:" + password.read_bytes().strip())
            self._propfind("/dav/flat/", {"Authorization": f"Basic {login.decode()}"})

    def _flat(self) -> Path:
        return make_tree(self.top / "flat", self.names, LISTED_FILE_BYTES, per_folder=self.names) / "0"

    def _propfind(self, path: str, headers: dict[str, str]) -> None:
        """Lists the files of `_flat`. A request without a body asks for all properties."""
        os.sync()
        connection: http.client.HTTPConnection = http.client.HTTPConnection("127.0.0.1", WEBDAV_PORT, JOB_TIMEOUT)
        began: float = time.monotonic()
        connection.request("PROPFIND", path, headers={"Depth": "1", **headers})
        response: http.client.HTTPResponse = connection.getresponse()
        body: bytes = response.read()
        duration: float = time.monotonic() - began
        connection.close()
        if response.status != http.client.MULTI_STATUS:
            raise Failure(f"PROPFIND: status {response.status}: {body[:500]!r}")
        listed: list[tuple[str, str]] = [
            (PurePosixPath(each.findtext("{DAV:}href", "")).name, each.findtext(".//{DAV:}getcontentlength", ""))
            for each in ElementTree.fromstring(body).iter("{DAV:}response")
            if each.find(".//{DAV:}collection") is None
        ]
        if sorted(listed) != sorted((str(index), str(LISTED_FILE_BYTES)) for index in range(self.names)):
            raise Failure(f"the {len(listed)} listed names or their sizes differ from the {self.names} files")
        self.column.add("PROPFIND, names/s", self.names / duration)

    def _scattered(self, folder: Path, fetch: Callable[[str, Path], object], cluster: Cluster | None = None) -> None:
        """`fetch` copies a file of the mounted folder from the servers, past the mount's caches."""
        blocks: int = round(self.writes / SCATTERED_SHARE)
        content: bytes = os.urandom(blocks * SMALL_BYTES)
        changes: dict[int, bytes] = {
            block * SMALL_BYTES: os.urandom(SMALL_BYTES)
            for block in random.Random(0).sample(range(blocks), self.writes)
        }
        _overwrite(folder / "scattered", {0: content})
        with self._counting_commits("scattered writes", cluster):
            duration: float = seconds(lambda: _overwrite(folder / "scattered", changes))
            fetch("scattered", self.top / "stored")
            _overwrite(self.top / "expected", {0: content})
            _overwrite(self.top / "expected", changes)
            run("cmp", self.top / "expected", self.top / "stored")
        self.column.add("scattered writes, writes/s", self.writes / duration)

    @contextmanager
    def _counting_commits(self, job: str, cluster: Cluster | None) -> Iterator[None]:
        before: int = cluster.commit_index() if cluster else 0
        yield
        if cluster:
            self.column.add(f"{job}: log entries", cluster.commit_index() - before)


def _overwrite(path: Path, changes: dict[int, bytes]) -> None:
    """Writes bytes at each offset in turn, and syncs once. Creates the file if it is missing."""
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o644), "wb", buffering=0) as file:
        for offset, data in changes.items():
            if os.pwrite(file.fileno(), data, offset) != len(data):
                raise Failure(f"a write to {path} was incomplete")
        os.fsync(file)
