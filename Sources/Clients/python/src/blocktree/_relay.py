# SPDX-License-Identifier: Apache-2.0
"""Reaches a process behind a router through another one, as Schema/blocktree/v1/link.proto describes."""

from __future__ import annotations

import contextlib
import os
import socket
import struct
import time
from collections.abc import Iterable

import grpc
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from ._connection import Method
from ._encoding import batch_message, digest, encoded
from ._errors import Error
from ._paths import is_within, parent
from ._process import RELAYED, Process, in_dial_order
from ._profile import Profile
from .v1.link_pb2 import ConnectRequest, ConnectResponse

CONNECT: Method = Method(
    "unary_unary", "/blocktree.v1.LinkService/Connect", ConnectRequest.SerializeToString, ConnectResponse.FromString
)
TUNNEL_PREAMBLE: bytes = b"blktree\x01\x03"
OFFER_LIFETIME_MS: int = 30_000
RELAY_COUNT_MAX: int = 16
# Seconds for each step with a relay.
STEP_TIMEOUT: float = 8.0


def dial_through_relay(profile: Profile, target: str, known: Iterable[Process]) -> socket.socket:
    """Returns a socket on which TLS with the target can begin. Raises OSError if no known process can relay."""
    relays: list[Process] = [
        each
        for each in known
        if each.address != RELAYED and each.path != target and is_within(target, parent(each.path))
    ]
    with contextlib.suppress(Error):
        for relay in in_dial_order(relays[:RELAY_COUNT_MAX], STEP_TIMEOUT):
            with contextlib.suppress(grpc.RpcError, OSError, ValueError):
                return _meet_at(relay, _signed_offer(profile, target))
    raise ConnectionError(f"no node relays to {target}")


def _meet_at(relay: Process, request: ConnectRequest) -> socket.socket:
    answer: ConnectResponse = relay.connection.call(CONNECT)(request, timeout=STEP_TIMEOUT)
    host, _, port = relay.address.rpartition(":")
    with socket.create_connection((host.strip("[]"), int(port)), STEP_TIMEOUT) as tunnel:
        tunnel.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        tunnel.sendall(TUNNEL_PREAMBLE + answer.relay.token)
        return tunnel.dup()


def _signed_offer(profile: Profile, target: str) -> ConnectRequest:
    """An offer without addresses, signed as a batch of one."""
    key_text, chain, _ = profile._identity()
    key: object = load_pem_private_key(key_text, None)
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ValueError("the key of the profile cannot sign offers")
    expiry: int = int(time.time() * 1000) + OFFER_LIFETIME_MS
    offer: bytes = encoded(b"blocktree/connection-offer", target.encode(), os.urandom(32))
    offer += struct.pack(">QI", expiry, 0)
    batch: bytes = batch_message(b"connection offer", 1, digest(b"\0" + digest(offer)))
    r, s = decode_dss_signature(key.sign(batch, ec.ECDSA(SHA256())))
    return ConnectRequest(
        offer=offer,
        signature=struct.pack(">BHH", 1, 0, 1) + r.to_bytes(32, "big") + s.to_bytes(32, "big"),
        certificates=[each.public_bytes(Encoding.DER) for each in x509.load_pem_x509_certificates(chain)],
    )
