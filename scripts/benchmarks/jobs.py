# SPDX-License-Identifier: Apache-2.0
"""The rates of everyday jobs, on any system."""

import fcntl
import os
import subprocess
import tarfile
import time
from pathlib import Path

from .files import FILES_PER_FOLDER, MIB, SMALL_BYTES, make_tree
from .programs import Failure, run, seconds
from .report import Column
from .systems import Mount, System


def trees(system: System, top: Path, count: int, column: Column) -> None:
    tree = make_tree(top / "tree", count)
    run("sync", "--file-system", tree)
    column.add("put -r, files/s", count / seconds(lambda: system.put_tree(tree)))
    reading = seconds(lambda: system.get_tree(top / "copy"))
    run("diff", "-rq", tree, top / "copy")
    column.add("get -r, files/s", count / reading)
    column.add("rm -r, files/s", count / seconds(system.remove_tree))


def large_file(system: System, file: Path, column: Column) -> None:
    mib = file.stat().st_size / MIB
    column.add("put, MiB/s", mib / seconds(lambda: system.put_large(file)))
    column.add("cat, MiB/s", mib / seconds(system.read_large))


def _archive_entry(index: int) -> bytes:
    """A small file in tar's format. The first file of a folder follows the folder's entry."""
    folder = tarfile.TarInfo(str(index // FILES_PER_FOLDER))
    folder.type, folder.mode = tarfile.DIRTYPE, 0o755
    file = tarfile.TarInfo(f"{folder.name}/{index}")
    file.size = SMALL_BYTES
    folder.mtime = file.mtime = 1_700_000_000
    return (b"" if index % FILES_PER_FOLDER else folder.tobuf()) + file.tobuf() + os.urandom(SMALL_BYTES)


def unpack(mount: Mount, limit: int, duration: float) -> tuple[int, float]:
    """Feeds small files to `tar x`, up to a number and a duration. Returns their count and the seconds taken."""
    entries = [_archive_entry(index) for index in range(limit)]
    count = 0
    with mount() as folder:
        began = time.monotonic()
        # The options are the defaults of users other than root.
        command = ["tar", "x", "--no-same-owner", "--no-same-permissions", "-C", str(folder)]
        with subprocess.Popen(command, stdin=subprocess.PIPE) as tar:
            assert tar.stdin
            # A slow mount would need many more seconds for the content of a larger pipe.
            fcntl.fcntl(tar.stdin, fcntl.F_SETPIPE_SZ, 4 * SMALL_BYTES)
            while count < limit and time.monotonic() < began + duration:
                tar.stdin.write(entries[count])
                count += 1
            tar.stdin.write(bytes(2 * tarfile.BLOCKSIZE))
        if tar.returncode != 0:
            raise Failure(f"tar ended with status {tar.returncode}")
    return count, time.monotonic() - began
