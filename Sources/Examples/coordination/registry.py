# SPDX-License-Identifier: Apache-2.0
"""A registry of running programs and their addresses, in /services."""

from collections.abc import Iterator

from blocktree import Domain


def register(domain: Domain, name: str, address: str) -> None:
    while True:
        domain.lock(f"/services/{name}", content=address.encode()).wait_for_end()


def members(domain: Domain) -> Iterator[dict[str, str]]:
    with domain.watch("/services") as watch:
        for _ in watch:
            yield {name: file.data.decode() for name, file in domain.read_files("/services").items()}
