# SPDX-License-Identifier: Apache-2.0
"""The fixtures of one scenario."""

import contextlib
import os
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from domains import name_processes
from driver import Driver, Request
from expectations import eventually, expect_equal


class Scene(contextlib.ExitStack):
    """A shared domain, with a directory in it and a local folder that belong to this scenario alone."""

    def __init__(self, domain: Any, folder: Path, command: list[str]) -> None:
        super().__init__()
        self.domain = domain
        self.folder = folder
        self.service = folder.name
        self.directory = f"{domain.TOP}/{folder.name}"
        #: A path in the directory. The file does not exist at first.
        self.file = f"{self.directory}/file"
        self._command = command
        self.profile = folder / "profile"
        domain.repair()
        domain.copy_profile(self.profile)
        domain.btrpc("mkdir", self.directory)

    def connect(self, timeout: int = 60, **options: str) -> Driver:
        """Starts a driver."""
        client = self.enter_context(contextlib.closing(Driver(self._command)))
        client.do("connect", profile=str(self.profile), timeout=timeout, **options)
        return client

    def site_directory(self) -> str:
        """Creates a directory that only a redirect leads to."""
        self.domain.btrpc("mkdir", "/site" + self.directory)
        return "/site" + self.directory

    def guest(self) -> Driver:
        """Starts a driver for a new user, whose profile names no process of a site."""
        self.profile = self.folder / "guest"
        self.domain.btrpc("user", "add", f"/guest-{self.service}", "--create-profile", self.profile)
        name_processes(self.profile, {member: self.domain.address(member) for member in self.domain.MEMBERS})
        return self.connect()

    def guest_of_private_site(self) -> Driver:
        """Closes /site, and starts a driver for a guest."""
        self.domain.btrpc("chmod", "700", "/site")
        self.callback(self.domain.btrpc, "chmod", "755", "/site")
        return self.guest()

    def source(self, size: int) -> tuple[str, bytes]:
        """Creates a local file, and returns its path and content."""
        file, content = self.folder / f"source-{size}", random.Random(size).randbytes(size)
        file.write_bytes(content)
        return str(file), content

    def put(self, path: str, content: bytes) -> None:
        self.domain.btrpc("put", "-", path, data=content)

    def content(self, *paths: str) -> bytes:
        return self.domain.btrpc("cat", *paths)

    def names(self, directory: str = "") -> list[str]:
        return sorted(self.domain.btrpc("ls", directory or self.directory).decode().replace("/", "").split())

    def trash(self) -> list[tuple[str, int]]:
        """The kind and size of each item in the directory's trash."""
        return sorted((item["kind"], item["size"]) for item in self.domain.query("trash", "list", self.directory))

    def used_byte_count(self) -> int:
        """The bytes that count towards the directory's quota."""
        return next(each["usedBytes"] for each in self.domain.query("quota", "list") if each["path"] == self.directory)

    def expect_download(self, client: Driver, path: str, content: bytes) -> None:
        copy = self.folder / "copy"
        copy.write_bytes(b"")
        client.do("download", path, file=str(copy))
        expect_equal(copy.read_bytes(), content)

    def host(self, client: Driver, directory: str = "/") -> Request:
        """Hosts the service. Its first handled message is "ready"."""
        host = client.start("host", directory, service=self.service)
        call = ["message", "call", "--scope", directory, "--service", self.service, "ready"]
        eventually("the service answers", lambda: self.domain.btrpc(*call))
        return host

    def server(self) -> Any:
        """Starts an EchoServer."""
        from echo import EchoServer  # The other scenarios need no grpcio.

        return self.enter_context(contextlib.closing(EchoServer()))

    def exposing(self, server: Any, scope: str = "/", *options: str) -> contextlib.AbstractContextManager[None]:
        name = ["--scope", scope, "--service", self.service]
        return self.domain.exposing(self.folder / "expose.log", *name, *options, server.address)

    def exposed_server(self, scope: str = "/", *options: str) -> Any:
        server = self.server()
        self.enter_context(self.exposing(server, scope, *options))
        return server

    @contextlib.contextmanager
    def mount(self, *options: object) -> Iterator[Path]:
        """Mounts the directory with the client's profile."""
        folder = self.folder / "mounted"
        folder.mkdir(exist_ok=True)
        self.domain.run("btrpc", "--profile", self.profile, "mount", *options, self.directory, folder)
        try:
            yield folder
            self.domain.run("btrpc", "umount", folder)
        finally:
            if os.path.ismount(folder):
                self.domain.run("btrpc", "umount", "--lazy", folder)
