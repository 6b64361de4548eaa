# SPDX-License-Identifier: Apache-2.0
"""Profiles: the trusted domain, the caller's credential, and the first processes to connect to."""

from __future__ import annotations

import base64
import codecs
import datetime
import hashlib
import json
import os
import pathlib
from typing import Any

import grpc
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key

from ._errors import make_error

PING_TIMEOUT_OPTION: str = "grpc.http2.ping_timeout_ms"
PING_TIMEOUT_MS: int = 15_000
CHANNEL_OPTIONS = [
    # Channels with equal arguments would share a connection, and gRPC's pause after its failure.
    ("grpc.use_local_subchannel_pool", 1),
    # Despite its name, this is also the timeout for opening a connection.
    ("grpc.min_reconnect_backoff_ms", 20_000),
    # Detect failed processes during a call.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    # Unlike the keepalive timeout, these also expire while data arrives. On a slow link, answers queue behind the data.
    (PING_TIMEOUT_OPTION, PING_TIMEOUT_MS),
    ("grpc.http2.settings_timeout", 600_000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.max_receive_message_length", 8 << 20),
]


def base32(data: bytes) -> str:
    return base64.b32encode(data).decode().lower().rstrip("=")


def domain_id(root: bytes) -> str:
    """The id of a domain, from its root certificate in PEM: the base32 of the SHA-256 of the public key."""
    key = x509.load_pem_x509_certificate(root).public_key()
    return base32(hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest())


def tls_name(domain: str, process: str) -> str:
    """The DNS name in the certificate of a process: /a/b is h(b).h(a).<domain id>.blocktree.internal.

    h is the first 10 bytes of a SHA-256 in base32. From the tenth component on, all share one label.
    """

    def label(components: list[bytes]) -> str:
        text = b"blocktree/dns/v1" + domain.encode() + b"".join(b"/" + name for name in components)
        return base32(hashlib.sha256(text).digest()[:10])

    components = process.encode().split(b"/")[1:]
    labels = [label([name]) for name in components[:9]]
    if components[9:]:
        labels.append(label(components[9:]))
    return ".".join(labels[::-1] + [domain, "blocktree.internal"])


def default_directory() -> pathlib.Path:
    """Where `btrpc` looks for a profile, too."""
    if named := os.environ.get("BLOCKTREE_PROFILE"):
        return pathlib.Path(named)
    usual = pathlib.Path.home() / ".config/blocktree"
    base = pathlib.Path(os.environ.get("XDG_CONFIG_HOME") or "")
    chosen = base / "blocktree" if base.is_absolute() else usual
    return chosen if chosen.exists() or not usual.exists() else usual


def _unique_members(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    members: dict[str, Any] = {}
    for name, value in pairs:
        if name in members:
            raise ValueError(f'"{name}" is given twice; remove one')
        members[name] = value
    return members


class Profile:
    """A profile folder, as `btnode init`, `btrpc user add` and `btrpc setup` make it."""

    def __init__(self, directory: str | os.PathLike[str] | None = None) -> None:
        self.directory = pathlib.Path(directory) if directory is not None else default_directory()
        self.root = self._read("root.pem")
        try:
            description = json.loads(self._read("profile.json"), object_pairs_hook=_unique_members)
            #: The addresses (HOST:PORT) of the first processes to connect to, by the paths of the processes.
            self.processes: dict[str, list[str]] = {
                process["path"]: process["addresses"] for process in description["processes"]
            }
        except (ValueError, KeyError, TypeError) as error:
            raise self._error(f"{self.directory / 'profile.json'} is malformed: {error!r}") from error
        #: The path of the caller; None for anonymous callers.
        self.path: str | None = description.get("path")
        #: The domain's DNS name, for finding processes if no known one answers.
        self.dns: str | None = description.get("dns")
        try:
            self.domain = domain_id(self.root)
        except ValueError as error:
            raise self._error(f"{self.directory / 'root.pem'} is not a certificate") from error
        self.is_anonymous = not (self.directory / "credential.pem").exists()

    def _read(self, name: str) -> bytes:
        path = self.directory / name
        try:
            return path.read_bytes().removeprefix(codecs.BOM_UTF8)
        except OSError as error:
            raise self._error(
                f"cannot read {path}: {error.strerror}; "
                "pass the folder of a profile to connect, or set BLOCKTREE_PROFILE"
            ) from error

    def _identity(self) -> tuple[bytes, bytes, x509.Certificate]:
        """The caller's keys, certificate chain and own certificate.

        Read them for each connection, because btrpc replaces the chain when it renews the certificate. Check them
        before gRPC gets them: it ends the whole program if there is no key in the file.
        """
        key, chain = self._read("key.pem"), self._read("credential.pem")
        try:
            certificate = x509.load_pem_x509_certificate(chain)
            is_own = load_pem_private_key(key, None).public_key() == certificate.public_key()
        except (ValueError, TypeError, UnsupportedAlgorithm) as error:
            raise self._error(f"key.pem or credential.pem in {self.directory} is damaged") from error
        if not is_own:
            raise self._error(f"key.pem and credential.pem in {self.directory} do not belong together")
        return key, chain, certificate

    def check_credential(self) -> None:
        """Raises an error if the caller's certificate is not valid now. Processes would just end the connection."""
        if self.is_anonymous:
            return
        _, _, certificate = self._identity()
        now = datetime.datetime.now(datetime.timezone.utc)
        if now > certificate.not_valid_after_utc:
            raise self._error(
                f"the certificate in {self.directory} expired on {certificate.not_valid_after_utc:%Y-%m-%d}; "
                f"check the clock of this machine, or renew it: btrpc --profile {self.directory} profile renew",
                "CREDENTIAL_EXPIRED",
            )
        if now < certificate.not_valid_before_utc:
            raise self._error(
                f"the certificate in {self.directory} is not valid before "
                f"{certificate.not_valid_before_utc:%Y-%m-%d %H:%M} UTC; check the clock of this machine",
                "CREDENTIAL_EXPIRED",
            )

    def channel(
        self,
        process: str | None = None,
        address: str | None = None,
        *,
        name: str | None = None,
        anonymous: bool = False,
        certificate: bytes | None = None,
        options: tuple[tuple[str, object], ...] = (),
    ) -> grpc.Channel:
        """A plain channel of gRPC to one process, which must prove that it has this path.

        By default, this is the first process of the profile, at its first address. `name` replaces the name that TLS
        checks. With `certificate`, in PEM, the process must show this one. The channel also accepts removed and
        storage-only nodes, unlike those of `Domain`.
        """
        if process is None:
            process = next(iter(self.processes), "/")
        if address is None:
            if not self.processes.get(process):
                raise self._error(f"the profile has no address of {process}; pass one")
            address = self.processes[process][0]
        key = chain = None
        if not anonymous and not self.is_anonymous:
            key, chain, _ = self._identity()
        credentials = grpc.ssl_channel_credentials(certificate or self.root, key, chain)
        target = ("grpc.ssl_target_name_override", name or tls_name(self.domain, process))
        # Like btrpc, ignore https_proxy and http_proxy, which are meant for the web.
        wants_proxy = bool(os.environ.get("grpc_proxy")) or "grpc.http_proxy" in dict(options)
        proxy = ("grpc.enable_http_proxy", int(wants_proxy))
        defaults: list[tuple[str, int]] = [option for option in CHANNEL_OPTIONS if option[0] not in dict(options)]
        return grpc.secure_channel(address, credentials, [target, *defaults, *options, proxy])

    def _error(self, message: str, reason: str = "PROFILE") -> Exception:
        return make_error(message, grpc.StatusCode.FAILED_PRECONDITION, reason)
