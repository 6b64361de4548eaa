# SPDX-License-Identifier: Apache-2.0
"""The rule "Which node gets which call" of Sources/Clients/README.md. It has no I/O."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Literal

from ._certificates import Root
from ._encoding import require
from ._paths import depth, is_within, parent
from ._privacy import Privacy
from ._statements import ProvenNode, Reset, Statement, Warrant, warrant_id

Verdict = Literal["accepted", "unproven", "revoked", "retired", "outdated", "keyless", "foreign"]

STATEMENT_COUNT_MAX: int = 1024
STATEMENTS_BYTE_COUNT_MAX: int = 2 << 20
WARRANT_COUNT_MAX: int = 1024
NODE_COUNT_MAX: int = 256


class NodeTrust:
    """Decides which node may receive which call, from statements, warrants and credentials."""

    def __init__(self, root: Root, warrants: Iterable[Warrant] = ()) -> None:
        self.root: Root = root
        #: Only decides whether a node in the reset has ended.
        self.clock: Callable[[], float] = time.time
        #: By generation.
        self.warrants: dict[int, Warrant] = {}
        #: The most important first.
        self.statements: list[Statement] = []
        #: By path and key id, the latest proof last.
        self.nodes: dict[tuple[str, bytes], ProvenNode] = {}
        self._reset: Reset | None = None
        self._revoked_serials: dict[str, int] = {}
        for warrant in warrants:
            self._learn_warrant(warrant)

    def verdict(self, privacy: Privacy, paths: Iterable[str], peer: str, key_id: bytes | None) -> Verdict:
        """`peer` and `key_id` are those of the TLS peer. The key is None if it is unknown."""
        if privacy is Privacy.UNRESTRICTED:
            return "accepted"
        node: ProvenNode | None = self.nodes.get((peer, key_id or b""))
        if node is None:
            is_doubted: bool = self._reset is not None or peer in self._revoked_serials
            return "accepted" if privacy is Privacy.OPERATIONAL and not is_doubted else "unproven"
        if void := self.voidness(node):
            return void
        if privacy is Privacy.OPERATIONAL:
            return "accepted"
        if self._is_outdated(node):
            return "outdated"
        if b"filesystem" not in node.services:
            return "keyless"
        return "accepted" if all(is_within(path, parent(peer)) for path in paths) else "foreign"

    def voidness(self, node: ProvenNode) -> Verdict | None:
        if node.serial <= self._revoked_serials.get(node.path, -1):
            return "revoked"
        return "retired" if self._reset and not self._reset.admits(node, self.clock()) else None

    def has_ended(self, path: str) -> bool:
        """Whether statements or warrants exclude all that is known of the node at a path."""
        known: list[ProvenNode] = [node for node in self.nodes.values() if node.path == path]
        if not known:
            return path in self._revoked_serials
        return all(self.voidness(node) or self._is_outdated(node) for node in known)

    def _is_outdated(self, node: ProvenNode) -> bool:
        return node.generation in self.warrants and self.warrants[node.generation].id != node.warrant

    def learn_proof(
        self,
        credential: bytes,
        generation: int,
        statements: Sequence[bytes],
        warrants: Sequence[bytes],
        peer: str,
        key_id: bytes | None,
    ) -> ProvenNode:
        """Raises ValueError if the credential is not the peer's. The news counts even then.

        Without `key_id`, a later handshake must show that the peer has the credential's key.
        """
        shown: dict[int, Warrant] = self.learn_news(statements, warrants)
        node: ProvenNode = ProvenNode.verified(credential, generation, warrant_id(shown.get(generation)), self.root)
        require(node.path == peer and key_id in (None, node.key_id), "the credential of another node")
        self.learn_node(node)
        return node

    def learn_node(self, node: ProvenNode) -> None:
        """A higher serial of the same key and incarnation stays, unless a reset has made it void."""
        known: ProvenNode | None = self.nodes.get((node.path, node.key_id))
        if known and known.warrant == node.warrant and known.serial > node.serial and self.voidness(known) != "retired":
            return
        others: list[ProvenNode] = [each for each in self.nodes.values() if each is not known]
        self.nodes = {(each.path, each.key_id): each for each in [*others, node][-NODE_COUNT_MAX:]}

    def learn_news(
        self, statements: Sequence[bytes], warrants: Sequence[bytes], adopts_warrants: bool = True
    ) -> dict[int, Warrant]:
        """Skips whatever does not verify. Returns the sender's warrants, by generation."""
        shown: dict[int, Warrant] = {}
        for data in warrants[:WARRANT_COUNT_MAX]:
            with contextlib.suppress(ValueError):
                warrant: Warrant = Warrant.verified(data, self.root)
                if warrant.supersedes(shown.get(warrant.generation)):
                    shown[warrant.generation] = warrant
                    if adopts_warrants:
                        self._learn_warrant(warrant)
        known: set[bytes] = {each.data for each in self.statements}
        new: list[Statement] = []
        for data in statements[:STATEMENT_COUNT_MAX]:
            with contextlib.suppress(ValueError):
                if data not in known:
                    new.append(Statement.verified(data, self.root))
        self.learn_statements(new, shown)
        return shown

    def learn_statements(self, statements: Iterable[Statement], shown: dict[int, Warrant]) -> None:
        """Takes the statements of those clusters whose latest warrant the sender has shown."""
        new: list[Statement] = []
        for statement in statements:
            present: Warrant | None = self.warrants.get(statement.generation)
            if warrant_id(shown.get(statement.generation)) == warrant_id(present) and statement.leads_to(present):
                new.append(statement)
        if not new:
            return
        highest: dict[tuple[str, int, tuple[bytes, ...]], Statement] = {}
        for statement in self.statements + new:
            key: tuple[str, int, tuple[bytes, ...]] = (statement.path, statement.generation, statement.signer.key_ids)
            if key not in highest or statement.serial > highest[key].serial:
                highest[key] = statement
        self._keep(list(highest.values()))

    def replace_warrant(self, generation: int, warrants: Iterable[Warrant]) -> None:
        """Forgets a cluster's warrant, statements and proofs. Then takes its latest one of `warrants`, if any."""
        self.warrants.pop(generation, None)
        self.nodes = {key: node for key, node in self.nodes.items() if node.generation != generation}
        self._keep([each for each in self.statements if each.generation != generation])
        for warrant in warrants:
            if warrant.generation == generation:
                self._learn_warrant(warrant)

    def _learn_warrant(self, warrant: Warrant) -> None:
        """A later warrant gives up the statements of its cluster."""
        known: Warrant | None = self.warrants.get(warrant.generation)
        if warrant.supersedes(known) and (known or len(self.warrants) < WARRANT_COUNT_MAX):
            self.warrants[warrant.generation] = warrant
            self._keep([each for each in self.statements if each.generation != warrant.generation])

    def _keep(self, statements: list[Statement]) -> None:
        """Applies the limits. A site's authority or a retired one cannot displace the statements of those above."""
        resets: list[Reset] = [each.reset for each in statements if each.reset]
        reset: Reset | None = max(resets, key=lambda each: each.serial, default=None)
        valid: list[Statement] = [
            each for each in statements if each.reset or not (reset and reset.retires(each.signer.key_ids, each.path))
        ]
        valid.sort(key=lambda each: (-1 if each.reset else depth(each.signer.path), -each.serial, each.id))
        self._reset, self.statements, self._revoked_serials = reset, [], {}
        byte_count: int = 0
        for statement in valid[:STATEMENT_COUNT_MAX]:
            byte_count += len(statement.data)
            if byte_count > STATEMENTS_BYTE_COUNT_MAX:
                break
            self.statements.append(statement)
            if path := statement.path:
                self._revoked_serials[path] = max(statement.serial, self._revoked_serials.get(path, 0))
