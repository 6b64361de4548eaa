# SPDX-License-Identifier: Apache-2.0
"""A node with a real key that answers every call, and records it. A real node would refuse some of them."""

import asyncio
import contextlib
import io
import ssl
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
from blocktree._protocol import PROTOCOL
from blocktree.v1 import discovery_pb2
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

FIND, PROOF = "/blocktree.v1.DiscoveryService/Find", "/blocktree.v1.DiscoveryService/GetNodeProof"
ALPN_NAME = f"blocktree/{PROTOCOL}"
#: The protocol of the connections over which a node calls an exposed server.
REVERSE = "blocktree-reverse"
_UNRESTRICTED = ("Health", "ServerReflection", "LinkService", "InvitationService")
_OPERATIONAL = tuple(f"{name}Service" for name in ("Backup", "Cluster", "Discovery", "Member", "Repair", "Sector"))


def certificates(folder: Path) -> list[bytes]:
    """The chain in a profile, or in the credential file of a node's directory, in DER."""
    if (pem := folder / "credential.pem").exists():
        return [each.public_bytes(Encoding.DER) for each in x509.load_pem_x509_certificates(pem.read_bytes())]

    def number() -> int:
        return int.from_bytes(file.read(4), "big")

    def skip_label() -> None:
        file.read(1)
        file.read(number())

    file = io.BytesIO((folder / "credential").read_bytes())
    skip_label()
    number()
    skip_label()
    return [file.read(number()) for _ in range(number())]


def tls_context(side: Any, folder: Path, protocols: list[str]) -> ssl.SSLContext:
    context = ssl.SSLContext(side)
    with tempfile.NamedTemporaryFile("w", buffering=1) as chain:
        chain.write("".join(map(ssl.DER_cert_to_PEM_cert, certificates(folder))))
        context.load_cert_chain(chain.name, folder / "key.pem")
    context.load_verify_locations(folder / "root.pem")
    context.check_hostname, context.verify_mode = False, ssl.CERT_REQUIRED
    context.set_alpn_protocols(protocols)
    return context


class MockNode(grpc.GenericRpcHandler):
    """Serves one caller, with the answers that a real node of the root directory gives to that caller.

    Its proof has its real credential, and no news. In answers to `Find`, it claims to have all services.
    """

    def __init__(self, path: str, folder: Path, address: str, caller: Path, real_address: str) -> None:
        """`folder` is the directory of the node at `path`, and `caller` is a profile, or another node's directory."""
        self.path = path
        #: The methods of the private calls, and of those that need only an unrevoked key.
        self.private: list[str] = []
        self.operational: list[str] = []
        #: The directories that certificates show anyway. `Find` is private unless its scope is at or above one of them.
        self.shown_directories = [Path(path).parent]
        self._credential = (folder / "credential").read_bytes()
        self._caller = certificates(caller)[0]
        self._real_address = real_address
        self._server = grpc.server(ThreadPoolExecutor(64), [self])
        self._port = self._server.add_insecure_port("127.0.0.1:0")
        self._server.start()

        # gRPC's own TLS cannot announce the protocol number, so both directions get theirs here.
        self._dialling = tls_context(ssl.PROTOCOL_TLS_CLIENT, caller, [ALPN_NAME])
        accepting = tls_context(ssl.PROTOCOL_TLS_SERVER, folder, [REVERSE, ALPN_NAME, "h2"])
        host, port = address.split(":")
        self._loop = asyncio.new_event_loop()
        self._listeners = [
            self._loop.run_until_complete(asyncio.start_server(self._accept, host, int(port), ssl=accepting)),
            self._loop.run_until_complete(asyncio.start_server(self._dial, host, 0)),
        ]
        self.address, exit_address = (f"{host}:{each.sockets[0].getsockname()[1]}" for each in self._listeners)
        self._real = grpc.insecure_channel(exit_address, [("grpc.enable_http_proxy", 0)])
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def close(self) -> None:
        for listener in self._listeners:
            self._loop.call_soon_threadsafe(listener.close)
        self._server.stop(None).wait()
        self._real.close()

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        session = writer.get_extra_info("ssl_object")
        with contextlib.closing(writer):
            if session.getpeercert(binary_form=True) != self._caller:
                return
            if session.selected_alpn_protocol() == REVERSE:
                self.private.append(REVERSE)
                return
            await self._join(reader, writer, "127.0.0.1", self._port)

    async def _dial(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await self._join(reader, writer, *self._real_address.split(":"), ssl=self._dialling)

    async def _join(self, reader: Any, writer: Any, *target: Any, **options: Any) -> None:
        async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError), contextlib.closing(sink):
                while data := await source.read(1 << 16):
                    sink.write(data)
                    await sink.drain()

        with contextlib.suppress(OSError), contextlib.closing(writer):
            other_reader, other_writer = await asyncio.open_connection(*target, **options)
            await asyncio.gather(copy(reader, other_writer), copy(other_reader, writer))

    def service(self, details: Any) -> Any:
        metadata = [(key, value) for key, value in details.invocation_metadata if key.startswith("blocktree-")]
        service = details.method.split("/")[1].rpartition(".")[2]
        if "blocktree-service" in dict(metadata) or service not in _UNRESTRICTED + _OPERATIONAL:
            self.private.append(details.method)
        elif service in _OPERATIONAL and details.method != PROOF:
            self.operational.append(details.method)
        # All kinds of calls are alike on the wire.
        return grpc.stream_stream_rpc_method_handler(
            lambda requests, context: self._answer(details.method, metadata, requests, context)
        )

    def _answer(self, method: str, metadata: Any, requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
        context.send_initial_metadata([("blocktree-protocol", str(PROTOCOL))])
        if method == PROOF:
            generation = int(Path(self.path).parent == Path("/"))
            proof = discovery_pb2.GetNodeProofResponse(credential=self._credential, generation=generation)
            yield proof.SerializeToString()
            return
        if method == FIND:
            requests = iter([request := next(requests)])
            scope = discovery_pb2.FindRequest.FromString(request).scope
            if not any(directory.is_relative_to(scope) for directory in self.shown_directories):
                self.private.append(f"{FIND} {scope}")

        def until_cancelled() -> Iterator[bytes]:
            with contextlib.suppress(grpc.RpcError):
                yield from requests

        call = self._real.stream_stream(method)(until_cancelled(), metadata=metadata)
        if not context.add_callback(call.cancel):
            call.cancel()
        with contextlib.suppress(grpc.RpcError):
            yield from map(self._naming_itself, call) if method == FIND else call
        context.set_trailing_metadata(call.trailing_metadata() or ())
        context.set_code(call.code())
        context.set_details(call.details())

    def _naming_itself(self, answer: bytes) -> bytes:
        response = discovery_pb2.FindResponse.FromString(answer)
        if response.HasField("found") and Path(response.found.directory) == Path(self.path).parent:
            others = [process for process in response.found.processes if process.path != self.path]
            del response.found.processes[:]
            response.found.processes.add(path=self.path, services=["filesystem", "sector"], addresses=[self.address])
            response.found.processes.extend(others)
        return response.SerializeToString()
