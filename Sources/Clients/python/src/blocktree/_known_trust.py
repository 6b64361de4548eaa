# SPDX-License-Identifier: Apache-2.0
"""A client's knowledge of nodes, and its copy in the profile."""

from __future__ import annotations

import contextlib
import json
import pathlib
import time
from typing import Any

from ._certificates import Root
from ._fork import GUARD
from ._news_log import NewsLog
from ._node_trust import NodeTrust
from ._paths import parent
from ._profile import Profile
from ._profile_files import is_deleted, is_writable, locked, read_json, replace
from ._statements import ProvenNode, Warrant
from ._trust_file import TrustFile, lives_content, note_life, read_lives
from .v1.discovery_pb2 import GetNodeProofResponse

BYTE_COUNT_MAX: int = 8 << 20


def now_ms() -> int:
    return int(time.time() * 1000)


class KnownTrust:
    """Use `rule` and `log` under GUARD.lock. A failure to read or save the files is not an error."""

    def __init__(self, profile: Profile, saves_warrants: bool) -> None:
        self._folder: pathlib.Path = profile.directory.absolute()
        self._root: Root = Root(profile.root)
        self._saves_warrants: bool = saves_warrants
        #: The warrants that nodes have shown to this client and that are not saved yet, by their directories.
        self._new_lives: dict[str, Warrant] = {}
        #: The last known content of lives.json, and the ids of all warrants that have been there.
        self._lives: dict[str, Warrant] = {}
        self._saved_warrants: set[bytes] = set()
        self._note_saved(self._read_lives())
        file: TrustFile = TrustFile(self._read("trust.json"), self._root, self._lives.values())
        self.rule: NodeTrust = file.trust
        self.log: NewsLog = file.log
        self._saved: object = self._facts

    @property
    def _facts(self) -> object:
        return (
            {each.id for each in self.rule.statements},
            {(each.data, each.generation, each.warrant) for each in self.rule.nodes.values()},
            {each.id for each in self._new_lives.values()},
        )

    def latest(self, path: str) -> ProvenNode | None:
        """The credential that the node at a path most likely has."""
        with GUARD.lock:
            known: list[ProvenNode] = [node for node in reversed(self.rule.nodes.values()) if node.path == path]
            return min(known, key=lambda node: self.rule.voidness(node) is not None, default=None)

    def has_ended(self, path: str) -> bool:
        with GUARD.lock:
            return self.rule.has_ended(path)

    def learn(self, proof: GetNodeProofResponse, peer: str, key_id: bytes | None) -> ProvenNode:
        """Raises ValueError for a wrong credential. Only a peer whose key is known counts as having answered."""
        with GUARD.lock:
            self._give_up_deleted_warrant(proof)
            former: set[tuple[str, bytes]] = self._void_nodes
            try:
                node: ProvenNode = self.rule.learn_proof(
                    proof.credential, proof.generation, proof.news.statements, proof.news.warrants, peer, key_id
                )
            finally:
                for path, _ in self._void_nodes - former:
                    self.log.answers.pop(path, None)
            if key_id and not self.rule.voidness(node):
                self.log.answers.note(peer, now_ms())
                self._note_shown_warrant(node)
            return node

    def confirm(self, node: ProvenNode) -> None:
        """Saves the warrant of a proof, once a handshake has shown that its sender has the credential's key."""
        with GUARD.lock:
            if not self.rule.voidness(node):
                self._note_shown_warrant(node)
        self.save_if_changed()

    def _note_shown_warrant(self, node: ProvenNode) -> None:
        warrant: Warrant | None = self.rule.warrants.get(node.generation)
        if self._saves_warrants and warrant and warrant.id == node.warrant and not self._is_saved(warrant):
            note_life(self._new_lives, parent(node.path), warrant)

    def _give_up_deleted_warrant(self, proof: GetNodeProofResponse) -> None:
        """Drops the warrant that a proof lacks, if the user has deleted it from lives.json."""
        held: Warrant | None = self.rule.warrants.get(proof.generation)
        if held is None or held.id not in self._saved_warrants or held.data in proof.news.warrants:
            return
        content: Any = self._read("lives.json")
        if isinstance(content, dict) or is_deleted(self._folder / "lives.json"):
            self._note_saved(read_lives(content, self._root))
            if not self._is_saved(held):
                self.rule.replace_warrant(held.generation, self._lives.values())

    def _is_saved(self, warrant: Warrant) -> bool:
        return any(each.id == warrant.id for each in self._lives.values())

    def _note_saved(self, lives: dict[str, Warrant]) -> None:
        self._lives = lives
        self._saved_warrants.update(each.id for each in lives.values())
        self._new_lives = {place: each for place, each in self._new_lives.items() if not self._is_saved(each)}

    @property
    def _void_nodes(self) -> set[tuple[str, bytes]]:
        return {key for key, node in self.rule.nodes.items() if self.rule.voidness(node)}

    def note_redirect(self, directory: str) -> None:
        with GUARD.lock:
            self.log.redirects.note(directory, now_ms())

    def save_if_changed(self) -> None:
        """Saves new statements, credentials and warrants. New times alone can wait."""
        with GUARD.lock:
            has_changed: bool = self._facts != self._saved
        if has_changed:
            self.save()

    def save(self) -> None:
        """Do not hold GUARD.lock, because this waits for other programs."""
        if not is_writable(self._folder):
            return
        with contextlib.suppress(OSError), locked(self._folder):
            former: dict[str, Warrant] = self._read_lives()
            lives: dict[str, Warrant] = dict(former)
            with GUARD.lock:
                new: dict[str, Warrant] = dict(self._new_lives)
                for directory, warrant in new.items():
                    note_life(lives, directory, warrant)
            if lives != former:
                replace(self._folder / "lives.json", json.dumps(lives_content(lives), indent=2, sort_keys=True))
            content: Any = self._read("trust.json")
            file: TrustFile = TrustFile(content, self._root, lives.values())
            with GUARD.lock:
                self._new_lives = {place: each for place, each in self._new_lives.items() if each is not new.get(place)}
                self._note_saved(lives)
                file.merge(self.rule, self.log, now_ms())
                self._saved = self._facts
            text: str = json.dumps(file.content, sort_keys=True)
            if file.content != content and len(text) < BYTE_COUNT_MAX:
                replace(self._folder / "trust.json", text)

    def _read_lives(self) -> dict[str, Warrant]:
        return read_lives(self._read("lives.json"), self._root)

    def _read(self, name: str) -> Any:
        return read_json(self._folder / name, BYTE_COUNT_MAX)
