# SPDX-License-Identifier: Apache-2.0
"""A job queue with an elected scheduler. A job can run twice, but its result is stored once.

/queue needs the directories `ready`, `claimed` and `done`, and the file `cursor` with the number of the next job.
"""

import socket
import time
from collections.abc import Callable
from contextlib import suppress

from blocktree import Domain, Fenced, Locked


def schedule(domain: Domain, pause: Callable[[], object]) -> None:
    with domain.lock("/queue/scheduler", content=socket.gethostname().encode()) as leadership:
        while True:
            with domain.transaction("/queue", permanent=True) as transaction:
                number: int = int(transaction.read("cursor"))
                transaction.require_lock(leadership)
                transaction.write(f"ready/{number}", b"job %d" % number)
                transaction.write("cursor", b"%d" % (number + 1))
            pause()


def work(domain: Domain, run: Callable[[bytes], bytes]) -> None:
    while True:
        for job in domain.list("/queue/ready"):
            with (
                suppress(Locked, Fenced),
                domain.lock(f"/queue/claimed/{job.name}", content=b"", timeout=0) as claim,
                domain.transaction("/queue", permanent=True) as transaction,
            ):
                # Another worker may have finished the job since the listing.
                for path, file in transaction.read_files([f"ready/{job.name}"]).items():
                    transaction.require_lock(claim)
                    transaction.write(f"done/{job.name}", run(file.data))
                    transaction.remove(path)
        time.sleep(0.3)
