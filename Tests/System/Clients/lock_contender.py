# SPDX-License-Identifier: Apache-2.0
"""lock_contender.py ADDRESS LOG: takes a lock again and again, and logs each moment at which it relies on it.

It keeps the lock while the file LOG.keep exists.
"""

import contextlib
import os
import sys
import time

import grpc
from leader import Lock, now

address, log = sys.argv[1:]
with grpc.insecure_channel(address) as channel, open(log, "a", buffering=1) as output:
    while True:
        with contextlib.suppress(grpc.RpcError), contextlib.closing(Lock(channel, "/contended")) as lock:
            start = now()
            while ((moment := now()) < start + 0.2 or os.path.exists(log + ".keep")) and lock.is_valid():
                output.write(f"{moment} {lock.token} {os.getpid()}\n")
                time.sleep(0.05)
        time.sleep(0.05)
