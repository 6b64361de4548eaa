# SPDX-License-Identifier: Apache-2.0
"""A connection that carries only the calls to which its node has proved its right.

grpcio cannot show the certificate of a peer. So a first connection fetches the node's credential, and later ones are
*pinned*: they accept only the certificate in that credential.
"""

from __future__ import annotations

import math
import time
from collections.abc import Iterable, Iterator
from typing import Any

import grpc

from ._cancellation import Cancellation
from ._connection import Connection, Method
from ._errors import Error, UncheckedCall, from_call, make_error, not_connected
from ._exposed import Metadata, ServiceName
from ._fork import GUARD
from ._news_checks import NewsChecks
from ._node_trust import Verdict
from ._paths import is_within, parent
from ._privacy import DISCOVERY, Privacy, paths_in
from ._statements import ProvenNode
from .v1.discovery_pb2 import GetNodeProofResponse

GET_PROOF: Method = Method("unary_unary", DISCOVERY + "GetNodeProof", bytes, GetNodeProofResponse.FromString)
# In seconds. Other nodes are dialled meanwhile, and news can be large on a thin link.
PROOF_TIMEOUT: float = 120.0
# Seconds until a node is asked again, after a proof that was not enough.
PROOF_INTERVAL: float = 5.0
VOID: tuple[Verdict, ...] = ("revoked", "retired")
PROBLEMS: dict[Verdict, str] = {
    "unproven": "has not proved its credential",
    "revoked": "was removed, or its key was replaced; use another node",
    "retired": "was certified by a profile that has been replaced; use another node",
    "outdated": "was left out of its cluster's recovery; use the restored node, or if you have given up the restore, "
    "delete lives.json in your profile",
    "keyless": "is storage-only; use a node with keys, or add a gateway",
}


def refused(node: str, verdict: Verdict, detail: str = "") -> Error:
    message: str = f"{node} {PROBLEMS[verdict]}" + (f": {detail}" if detail else "")
    return make_error(message, grpc.StatusCode.UNAVAILABLE, "NODE_REFUSED", {"process": node, "cause": verdict})


def foreign(directory: str) -> Error:
    message: str = f"the call names a path outside {directory}, and no node further up is known"
    error: Error = make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "CROSS_GENERATION")
    error._is_foreign = True
    return error


class NodeConnection(Connection):
    def __init__(self, channel: grpc.Channel, node: str, checks: NewsChecks, pin: ProvenNode | None) -> None:
        super().__init__(channel, node)
        self.pin: ProvenNode | None = pin
        #: Whether a private call was admitted.
        self.is_used: bool = False
        #: The outcome of the last request for a proof.
        self.shown: ProvenNode | None = None
        self.proof_error: Error | None = None
        self._checks: NewsChecks = checks
        self._key_id: bytes | None = pin.key_id if pin else None
        self._directory: str = parent(node)
        self._proof: Any = None
        self._proof_end: float = -math.inf
        with GUARD.lock:
            checks.connections.add(self)

    @property
    def verdict(self) -> Verdict:
        """For private calls within the node's directory."""
        return self._verdict(Privacy.PRIVATE)

    @property
    def is_accepted(self) -> bool:
        return self.verdict == "accepted"

    def _verdict(self, privacy: Privacy) -> Verdict:
        with GUARD.lock:
            return self._checks.trust.rule.verdict(privacy, (), self.node, self._key_id)

    # Proofs

    def poll_proof(self, since: float | None = None) -> bool:
        """Asks for a proof, unless the last one is recent, or later than `since`. Returns False while it waits."""
        with GUARD.lock:
            if self._proof is None:
                if since is None:
                    since = math.inf if self.proof_error else time.monotonic() - PROOF_INTERVAL
                if self._proof_end > since:
                    return True
                self._proof = self.begin(GET_PROOF, b"", timeout=PROOF_TIMEOUT)
            if not self._proof.done():
                return False
            call, self._proof, self._proof_end = self._proof, None, time.monotonic()
            self.shown = None
            self.proof_error = self._learn(call)
            self._checks.end_calls_at(VOID)
        self._checks.trust.save_if_changed()
        return True

    def _learn(self, call: Any) -> Error | None:
        has_failed: bool = call.code() is not grpc.StatusCode.OK
        try:
            self.check_answer(call, has_failed)
            if not has_failed:
                self.shown = self._checks.trust.learn(call.result(), self.node, self._key_id)
                return None
        except UncheckedCall as cause:
            return cause.error
        except ValueError as problem:
            return refused(self.node, "unproven", str(problem))
        error: Error = from_call(call)
        if not error.reason and error.code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
            return not_connected(error.args[0])
        is_about_caller: bool = error.code is grpc.StatusCode.UNAUTHENTICATED or error.reason == "TOO_MANY_CONNECTIONS"
        return error if is_about_caller and error.reason else refused(self.node, "unproven", error.args[0])

    # Calls

    def admit(
        self,
        method: Method,
        request: Any,
        timeout: float | None = None,
        metadata: Metadata | None = None,
        cancellation: Cancellation | None = None,
    ) -> Any:
        is_stream: bool = method.kind.startswith("stream")
        if name := ServiceName.from_metadata(metadata):
            self.require([name.scope], timeout, cancellation)
        else:
            is_ours: bool = method.name.startswith("/blocktree.v1.")
            privacy: Privacy = Privacy.of(method.name, paths_in(request), self._directory)
            if privacy is not Privacy.PRIVATE:
                self._require(privacy)
                return request
            has_paths: bool = is_ours and self._directory != "/"
            self.require(paths_in(request) if has_paths and not is_stream else (), timeout, cancellation)
            if has_paths and is_stream:
                request = self._within(self._directory, request)
        if method.kind != "unary_unary":
            self._checks.follow_streams()
        return request

    def require(
        self, paths: Iterable[str] = (), timeout: float | None = None, cancellation: Cancellation | None = None
    ) -> None:
        if not all(is_within(path, self._directory) for path in paths):
            raise UncheckedCall(foreign(self._directory))
        if self.pin:
            # Also for a refused node: the news of the others may lift the refusal.
            self._checks.before_private_call(self.node, timeout if self.is_accepted else 0, cancellation)
        with GUARD.lock:
            self._require(Privacy.PRIVATE)
            self.is_used = True

    def _require(self, privacy: Privacy) -> None:
        verdict: Verdict = self._verdict(privacy)
        if verdict != "accepted":
            raise UncheckedCall(self.proof_error or refused(self.node, verdict))

    @staticmethod
    def _within(directory: str, requests: Iterable[Any]) -> Iterator[Any]:
        """gRPC cancels a call whose requests raise an error."""
        for request in requests:
            if not all(is_within(path, directory) for path in paths_in(request)):
                raise foreign(directory)
            yield request
