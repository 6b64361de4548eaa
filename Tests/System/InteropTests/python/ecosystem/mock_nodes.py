# SPDX-License-Identifier: Apache-2.0
"""Makes a gRPC server announce a protocol number and prove a credential, as a node does."""

import datetime
import functools
import pathlib
import struct
import tempfile
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import blocktree
import grpc
from blocktree._certificates import ALL_ADDRESSES
from blocktree._encoding import batch_message, digest, encoded
from blocktree._profile import base32, tls_name
from blocktree._protocol import PROTOCOL, PROTOCOL_FIELD
from blocktree.v1.discovery_pb2 import GetNodeProofResponse
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

Fields = tuple[tuple[str, str], ...]


def sized(*fields: bytes) -> bytes:
    return encoded(*fields)[1:]


def listed(items: Sequence[bytes]) -> bytes:
    return struct.pack(">I", len(items)) + sized(*items)


class Principal:
    """A node that the root has certified, or the root itself."""

    def __init__(self, path: str = "/", root: "Principal | None" = None) -> None:
        self.path, self.root, self.key = path, root or self, ec.generate_private_key(ec.SECP256R1())
        self.id = digest(self.key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
        self.uri = f"bt://{base32(self.root.id)}{path}"
        self.name = x509.Name.from_rfc4514_string(f"CN={base32(self.id)},O=Blocktree")
        dns = x509.DNSName(tls_name(base32(self.root.id), path.rstrip("/")))
        dates = datetime.datetime(2020, 1, 1), datetime.datetime(2120, 1, 1)
        builder = x509.CertificateBuilder(self.root.name, self.name, self.key.public_key(), 1, *dates)
        usages = [x509.ExtendedKeyUsageOID.SERVER_AUTH, x509.ExtendedKeyUsageOID.CLIENT_AUTH]
        for extension in [
            x509.BasicConstraints(not root, None),
            x509.KeyUsage(bool(root), *[False] * 4, not root, *[False] * 3),
            x509.ExtendedKeyUsage(usages) if root else x509.NameConstraints([dns], ALL_ADDRESSES),
            x509.SubjectAlternativeName([x509.UniformResourceIdentifier(self.uri), dns]),
        ]:
            builder = builder.add_extension(extension, False)
        self.certificate = builder.sign(self.root.key, SHA256())
        self.pem = self.certificate.public_bytes(Encoding.PEM)
        self.key_pem = self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def _signed(self, body: bytes, purpose: bytes) -> bytes:
        message = batch_message(purpose, 1, digest(b"\0" + digest(body)))
        r, s = utils.decode_dss_signature(self.root.key.sign(message, ec.ECDSA(SHA256())))
        return sized(body, b"\1\0\0\0\1" + r.to_bytes(32, "big") + s.to_bytes(32, "big"))

    def credential(self, services: Sequence[bytes] = (b"filesystem", b"sector"), serial: int = 1) -> bytes:
        point = self.key.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
        claims = encoded(b"blocktree/credential-marks", self.uri.encode()) + self.id + sized(point) + listed(services)
        chain = encoded(b"blocktree/chain") + listed([self.certificate.public_bytes(Encoding.DER)])
        signed = self._signed(claims + struct.pack(">QQ", serial, 0), b"credential marks")
        return encoded(b"blocktree/credential-file", chain) + signed + b"\0\0"

    def revocation(self, serial: int = 1) -> bytes:
        body = encoded(b"blocktree/trust-statement") + self.root.id + struct.pack(">QQ32xB", 1, 1, 1)
        body += sized(self.path.encode()) + struct.pack(">Q", serial)
        return encoded(b"blocktree/trust-statement-file") + self._signed(body, b"trust statement") + sized(b"")

    def warrant(self, incarnation: int) -> bytes:
        order = encoded(b"blocktree/recovery-warrant", self.uri.encode()) + struct.pack(">4Q", 1, incarnation, 1, 0)
        return encoded(b"blocktree/recovery-warrant-file") + self._signed(order, b"recovery warrant")


ROOT: Principal = Principal()


@functools.cache
def credential_of(path: str) -> bytes:
    return Principal(path, ROOT).credential()


class PlainProfile(blocktree.Profile):
    """Connects without TLS. Its user agent tells an Announcer which node to be."""

    def __init__(self, processes: dict[str, list[str]]) -> None:
        self._scratch = tempfile.TemporaryDirectory()
        self.directory, self.root, self.processes = pathlib.Path(self._scratch.name), ROOT.pem, processes
        self.is_anonymous, self.dns = False, None
        self.options: list[dict[str, Any]] = []

    def check_credential(self) -> None:
        pass

    def _identity(self) -> Any:
        raise self._error("no key for relays")

    def channel(self, path: str, address: str, certificate: bytes | None, options: Any) -> grpc.Channel:
        self.options.append(dict(options))
        own = {"grpc.use_local_subchannel_pool": 1, "grpc.enable_http_proxy": 0, "grpc.primary_user_agent": path}
        return grpc.insecure_channel(address, [*options, *own.items()])


class AnnouncingContext:
    """Adds fields to the beginning of an answer: to its header, or to the trailers of an early failure."""

    def __init__(self, context: Any, fields: Fields) -> None:
        self._context: Any = context
        self._fields: Fields = fields
        self._has_header: bool = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)

    def send_initial_metadata(self, metadata: Fields = ()) -> None:
        if not self._has_header:
            self._has_header = True
            self._context.send_initial_metadata(self._fields + metadata)

    def abort(self, code: grpc.StatusCode, details: str) -> None:
        if not self._has_header:
            self._context.set_trailing_metadata((*self._fields, *(self._context.trailing_metadata() or ())))
        self._context.abort(code, details)

    def abort_with_status(self, status: grpc.Status) -> None:
        self._context.set_trailing_metadata(status.trailing_metadata)
        self.abort(status.code, status.details)


class Announcer(grpc.ServerInterceptor):
    """Also answers unknown calls. Without a number, the server behaves like a node of release 1.5."""

    def __init__(self, number: int | str | None = PROTOCOL) -> None:
        self.number: int | str | None = number
        #: The last part of the name of each call.
        self.calls: list[str] = []

    def intercept_service(self, proceed: Callable[[Any], Any], details: Any) -> Any:
        self.calls.append(details.method.rpartition("/")[2])
        fields: Fields = () if self.number is None else ((PROTOCOL_FIELD, str(self.number)),)
        handler: Any = proceed(details)
        if handler is None and details.method.endswith("/GetNodeProof") and self.number is not None:
            proof = GetNodeProofResponse(
                credential=credential_of(dict(details.invocation_metadata)["user-agent"].split()[0])
            )
            handler = grpc.unary_unary_rpc_method_handler(lambda *_: proof.SerializeToString())
        handler = handler or grpc.stream_unary_rpc_method_handler(
            lambda _, context: context.abort(grpc.StatusCode.UNIMPLEMENTED, "This node does not serve the call.")
        )
        serve: Any = handler.unary_unary or handler.unary_stream or handler.stream_unary or handler.stream_stream

        def answer(request: Any, plain: Any) -> Iterator[Any]:
            context = AnnouncingContext(plain, fields)
            result: Any = serve(request, context)
            for response in result if handler.response_streaming else [result]:
                context.send_initial_metadata()
                yield response
            context.send_initial_metadata()

        make = (
            grpc.stream_stream_rpc_method_handler if handler.request_streaming else grpc.unary_stream_rpc_method_handler
        )
        return make(answer, handler.request_deserializer, handler.response_serializer)
