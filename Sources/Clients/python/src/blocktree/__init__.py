# SPDX-License-Identifier: Apache-2.0
"""Files and messages of a Blocktree domain.

    import blocktree

    with blocktree.connect() as domain:
        domain.write("/plan.txt", b"Meet at noon.")
        print(domain.read("/plan.txt"))

`blocktree.v1` has the messages and stubs of all calls.
"""

import atexit
import gc

from ._broadcast import HostResult
from ._domain import Domain, connect
from ._errors import (
    AlreadyExists,
    Error,
    Fenced,
    FileChanged,
    IsADirectory,
    Locked,
    NotADirectory,
    NotEmpty,
    NotFound,
    PermissionDenied,
    Unavailable,
    error_info,
)
from ._lock import Lock
from ._lock_request import LockRequest
from ._messages import Message, Refusal
from ._pending import PendingFile
from ._profile import Profile, tls_name
from ._snapshot import Snapshot
from ._transaction import Transaction
from ._watch import Watch

__version__ = "2.0.0"

__all__ = [
    "AlreadyExists",
    "Domain",
    "Error",
    "Fenced",
    "FileChanged",
    "HostResult",
    "IsADirectory",
    "Lock",
    "LockRequest",
    "Locked",
    "Message",
    "NotADirectory",
    "NotEmpty",
    "NotFound",
    "PendingFile",
    "PermissionDenied",
    "Profile",
    "Refusal",
    "Snapshot",
    "Transaction",
    "Unavailable",
    "Watch",
    "connect",
    "error_info",
    "tls_name",
]

# A gRPC call takes a lock when it is freed. Exceptions leave calls in reference cycles, which Python frees after it has
# stopped gRPC's daemon threads. If one of those held the lock, the program would never exit. So free the cycles first.
atexit.register(gc.collect)
