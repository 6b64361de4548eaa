# SPDX-License-Identifier: Apache-2.0
"""The interface of the compared systems, and Blocktree behind it."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from .cluster import Cluster
from .network import Network

# Yields an empty mounted folder. All its files are stored when the block has ended.
Mount = Callable[[], AbstractContextManager[Path]]


@dataclass
class System:
    """The everyday jobs, on one stored tree and one large file."""

    put_tree: Callable[[Path], object]
    get_tree: Callable[[Path], object]
    remove_tree: Callable[[], object]
    put_large: Callable[[Path], object]
    read_large: Callable[[], object]
    mounts: dict[str, Mount] = field(default_factory=dict)


@contextmanager
def mounted(cluster: Cluster, defers: bool) -> Iterator[Path]:
    folder = cluster.top / ("deferring" if defers else "durable")
    folder.mkdir()
    cluster.btrpc("mkdir", f"/{folder.name}")
    deferring = "--defer" if "--defer" in cluster.btrpc("mount", "--help") else "--async"
    cluster.btrpc("mount", *([deferring] if defers else []), f"/{folder.name}", folder)
    try:
        yield folder
    finally:
        cluster.btrpc("umount", folder)


@contextmanager
def blocktree(programs: Path, top: Path, network: Network) -> Iterator[System]:
    with Cluster(programs, top, network) as cluster:
        cluster.grow(3)
        yield System(
            put_tree=lambda tree: cluster.btrpc("put", "-r", tree, "/tree"),
            get_tree=lambda copy: cluster.btrpc("get", "-r", "/tree", copy),
            remove_tree=lambda: cluster.btrpc("rm", "-r", "/tree"),
            put_large=lambda file: cluster.btrpc("put", file, "/large"),
            read_large=lambda: cluster.btrpc("cat", "/large", discard=True),
            mounts={"deferring": partial(mounted, cluster, True), "durable": partial(mounted, cluster, False)},
        )
