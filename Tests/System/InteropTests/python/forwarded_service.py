# SPDX-License-Identifier: Apache-2.0
"""Hosts and calls a service at the other end of a forwarded port: python forwarded_service.py PROFILE PROCESS

`btrpc forward` says in the environment where the port is. The process cannot be dialled at its own address.
"""

import os
import sys
import threading

import blocktree

profile, process = sys.argv[1:]
directory = process.rpartition("/")[0]
port = {"process": process, "address": os.environ["BLOCKTREE_FORWARD_ADDRESS"]}
is_hosted = threading.Event()

with blocktree.connect(profile, **port) as host, blocktree.connect(profile, **port) as caller:
    arguments = [directory, {"shout": lambda message: message.data.upper()}]
    threading.Thread(
        target=host.host, args=arguments, kwargs={"is_hosted": lambda _: is_hosted.set()}, daemon=True
    ).start()
    assert is_hosted.wait(60), "the service was not hosted"
    print(caller.call(directory, "shout", b"hello").decode())

with blocktree.connect(profile, timeout=1) as stranger:
    for action in [lambda: stranger.stat(f"{directory}/file"), lambda: stranger.call(directory, "shout")]:
        try:
            action()
        except blocktree.Unavailable as error:
            assert "btrpc forward" in str(error), error
        else:
            raise AssertionError("the process was dialled")
