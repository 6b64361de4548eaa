# SPDX-License-Identifier: Apache-2.0
"""Makes HTTP/2 and gRPC frames by hand, to send what no library would send."""

import socket
import ssl
import struct
import time

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

# RFC 9113, section 6.
DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)
END_STREAM, END_HEADERS, ACK = 0x1, 0x4, 0x1
NO_ERROR, REFUSED_STREAM, CANCEL = 0x0, 0x7, 0x8


def frame(kind, flags=0, stream=0, payload=b""):
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def headers(*fields):
    """Returns a header block without compression (RFC 7541, 6.2.2). Names and values have at most 126 bytes."""
    block = b""
    for name, value in fields:
        name, value = name.encode(), value.encode()
        assert len(name) < 127 and len(value) < 127
        block += b"\0" + bytes([len(name)]) + name + bytes([len(value)]) + value
    return block


def call(stream, path, flags=0):
    """Returns the frame that begins a gRPC call. With END_STREAM, it is the whole request."""
    block = headers(
        (":method", "POST"),
        (":scheme", "https"),
        (":path", path),
        (":authority", "blocktree"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    )
    return frame(HEADERS, END_HEADERS | flags, stream, block)


def message(bytes):
    """Returns a gRPC message without compression."""
    return struct.pack(">BI", 0, len(bytes)) + bytes


def context(profile, anonymous=False):
    """Returns a TLS context that verifies the process and, unless anonymous, shows the profile's credential."""
    result = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    result.load_verify_locations(cadata=profile.root.decode())
    result.set_alpn_protocols(["h2"])
    if not anonymous:
        result.load_cert_chain(profile.directory / "credential.pem", profile.directory / "key.pem")
    return result


def dial(profile, timeout=20):
    """Opens a connection without TLS."""
    host, port = profile.address.rsplit(":", 1)
    connection = socket.create_connection((host.strip("[]"), int(port)), timeout=timeout)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


class Connection:
    """A TLS connection on which the caller can send any bytes."""

    def __init__(self, profile, anonymous=False, tls=None, start=True):
        tls = tls or context(profile, anonymous)
        self.socket = tls.wrap_socket(dial(profile), server_hostname=profile.tls_name)
        self.received = b""
        if start:
            self.send(PREFACE, frame(SETTINGS))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def send(self, *frames):
        self.socket.sendall(b"".join(frames))

    def frames(self):
        """Yields the frames that arrive until the peer closes the connection. Answers settings and pings."""
        while True:
            head = self.take(9)
            if head is None:
                return
            length = int.from_bytes(head[:3], "big")
            payload = self.take(length)
            if payload is None:
                return
            kind, flags, stream = head[3], head[4], int.from_bytes(head[5:], "big")
            if kind in (SETTINGS, PING) and not flags & ACK:
                self.send(frame(kind, ACK, 0, payload if kind == PING else b""))
            yield kind, flags, stream, payload

    def take(self, count):
        while len(self.received) < count:
            try:
                more = self.socket.recv(65536)
            except (ConnectionError, ssl.SSLError):
                more = b""
            if not more:
                return None
            self.received += more
        result, self.received = self.received[:count], self.received[count:]
        return result

    def round_trip(self):
        """Sends a ping, and returns the frames before its answer. The peer has then received everything sent before."""
        self.send(frame(PING, 0, 0, b"blocktre"))
        found = []
        for kind, flags, stream, payload in self.frames():
            if kind == PING and flags & ACK:
                return found
            found.append((kind, flags, stream, payload))
        raise AssertionError("the connection was closed")

    def wait_until_closed(self):
        """Returns all frames until the peer closes the connection. Raises a timeout if the peer does not."""
        return list(self.frames())

    # Ways to end the connection.

    def half_close(self):
        """Ends the sending direction of TCP, without a message in TLS or HTTP/2."""
        socket.socket.shutdown(self.socket, socket.SHUT_WR)

    def reset(self):
        """Resets the connection, like a process that is killed with unread data."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.socket.close()


def wait_until_closed(connection):
    """Returns all bytes until the peer closes a plain socket. Fails if the peer does not."""
    deadline = time.monotonic() + 20
    received = b""
    try:
        while more := connection.recv(65536):
            received += more
            assert time.monotonic() < deadline, "the peer goes on talking"
    except ConnectionError:
        pass
    return received
