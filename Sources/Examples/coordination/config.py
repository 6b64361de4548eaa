# SPDX-License-Identifier: Apache-2.0
"""Releases several files in /config together. A reader never sees a part of a release."""

from collections.abc import Iterator

from blocktree import Domain


def release(domain: Domain, files: dict[str, bytes]) -> None:
    with domain.transaction("/config") as transaction:
        for name, data in files.items():
            transaction.write(name, data)


def load(domain: Domain) -> dict[str, bytes]:
    return {name: file.data for name, file in domain.read_files("/config").items()}


def follow(domain: Domain) -> Iterator[dict[str, bytes]]:
    with domain.watch("/config") as watch:
        for _ in watch:
            yield load(domain)
