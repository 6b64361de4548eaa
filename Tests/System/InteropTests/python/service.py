# SPDX-License-Identifier: Apache-2.0
"""Hosts a service that answers in upper case: python service.py PROFILE"""

import sys

import blocktree


def shout(message):
    print(f"{message.sender} says {message.data.decode()}", flush=True)
    if not message.data:
        raise blocktree.Refusal("say something")
    return message.data.upper()


with blocktree.connect(sys.argv[1]) as domain:
    domain.host("/", {"shout": shout}, is_hosted=lambda _: print("hosting in /", flush=True))
