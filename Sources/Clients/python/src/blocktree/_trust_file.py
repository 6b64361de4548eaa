# SPDX-License-Identifier: Apache-2.0
"""The formats of trust.json and lives.json, which Sources/Clients/README.md describes. Damaged entries are skipped."""

from __future__ import annotations

import base64
import contextlib
from collections.abc import Iterable
from typing import Any

from ._certificates import Root
from ._encoding import parsed_path, require
from ._news_log import COUNT_MAX, NewsLog
from ._node_trust import NODE_COUNT_MAX, WARRANT_COUNT_MAX, NodeTrust
from ._statements import ProvenNode, Warrant

DAMAGE: tuple[type[Exception], ...] = (AttributeError, KeyError, TypeError, ValueError)


class TrustFile:
    def __init__(self, content: Any, root: Root, warrants: Iterable[Warrant]) -> None:
        """`warrants` are those of lives.json. Statements that were saved with other ones are given up."""
        self.trust: NodeTrust = NodeTrust(root, warrants)
        self.log: NewsLog = NewsLog()
        statements, shown = (_decoded(_listed(content, name)) for name in ("statements", "warrants"))
        self.trust.learn_news(statements, shown, adopts_warrants=False)
        for entry in _listed(content, "nodes")[-NODE_COUNT_MAX:]:
            with contextlib.suppress(*DAMAGE):
                credential, warrant = _decoded([entry["credential"], entry["warrant"]])
                require(len(warrant) == 32, "not a digest")
                self.trust.learn_node(ProvenNode.verified(credential, _number(entry["generation"]), warrant, root))
        for name, times in self.log.fields.items():
            for entry in _listed(content, name)[:COUNT_MAX]:
                with contextlib.suppress(*DAMAGE):
                    times.note(parsed_path(entry["path"].encode()), _number(entry["time"]))

    def merge(self, trust: NodeTrust, log: NewsLog, now: int) -> None:
        """Adds what a client has learned. Statements are added only if their warrants are those of this file."""
        self.trust.learn_statements(trust.statements, trust.warrants)
        for node in trust.nodes.values():
            self.trust.learn_node(node)
        for name, times in self.log.fields.items():
            times.merge(log.fields[name], now)
        for node in self.trust.nodes.values():
            if self.trust.voidness(node) and self.trust.has_ended(node.path):
                self.log.answers.pop(node.path, None)

    @property
    def content(self) -> dict[str, Any]:
        return {
            "statements": [_text(each.data) for each in self.trust.statements],
            "warrants": [_text(each.data) for _, each in sorted(self.trust.warrants.items())],
            "nodes": [
                {"credential": _text(each.data), "generation": each.generation, "warrant": _text(each.warrant)}
                for each in self.trust.nodes.values()
            ],
            **{
                name: [{"path": path, "time": time} for path, time in sorted(times.items())]
                for name, times in self.log.fields.items()
            },
        }


def read_lives(content: Any, root: Root) -> dict[str, Warrant]:
    """The warrants of lives.json, by the directories whose nodes have shown them."""
    lives: dict[str, Warrant] = {}
    for key, text in sorted(content.items())[:WARRANT_COUNT_MAX] if isinstance(content, dict) else ():
        with contextlib.suppress(*DAMAGE):
            # Old files name the root directory by its generation.
            directory: str = "/" if key == "1" else parsed_path(key.encode())
            note_life(lives, directory, Warrant.verified(base64.b64decode(text, validate=True), root))
    return lives


def note_life(lives: dict[str, Warrant], directory: str, warrant: Warrant) -> None:
    """Keeps the later warrant. A directory that was removed and created again has a higher generation."""
    known: Warrant | None = lives.get(directory)
    if directory == "/" and warrant.generation != 1:
        return
    if known is None:
        if len(lives) < WARRANT_COUNT_MAX:
            lives[directory] = warrant
    elif (warrant.generation, warrant.supersedes(known)) > (known.generation, False):
        lives[directory] = warrant


def lives_content(lives: dict[str, Warrant]) -> dict[str, str]:
    return {directory: _text(warrant.data) for directory, warrant in lives.items()}


def _listed(content: Any, name: str) -> list[Any]:
    value: Any = content.get(name) if isinstance(content, dict) else None
    return value if isinstance(value, list) else []


def _decoded(texts: list[Any]) -> list[bytes]:
    decoded: list[bytes] = []
    for text in texts:
        with contextlib.suppress(*DAMAGE):
            decoded.append(base64.b64decode(text, validate=True))
    return decoded


def _number(value: Any) -> int:
    require(type(value) is int and 0 <= value < 1 << 64, "not a number")
    return int(value)


def _text(data: bytes) -> str:
    return base64.b64encode(data).decode()
