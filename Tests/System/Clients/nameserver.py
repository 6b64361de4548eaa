# SPDX-License-Identifier: Apache-2.0
"""A DNS server on the loopback interface."""

import socketserver
import struct
import threading

A, SRV = 1, 33


class NameServer(socketserver.UDPServer):
    """Answers the queries for all names with one address, or with one SRV record."""

    def __init__(self, target: str) -> None:
        super().__init__(("127.0.0.1", 0), Query)
        host, port = target.split(":")
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.query_count = 0
        self.records = {
            A: bytes(map(int, host.split("."))),
            SRV: struct.pack("!3H", 0, 0, int(port)) + b"\4node\7example\4test\0",
        }
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()


class Query(socketserver.DatagramRequestHandler):
    server: NameServer

    def handle(self) -> None:
        self.server.query_count += 1
        question = self.packet[12 : self.packet.index(0, 12) + 5]
        kind = int.from_bytes(question[-4:-2], "big")
        data = self.server.records.get(kind)
        self.wfile.write(self.packet[:2] + struct.pack("!5H", 0x8580, 1, bool(data), 0, 0) + question)
        if data:
            self.wfile.write(struct.pack("!3HIH", 0xC00C, kind, 1, 0, len(data)) + data)
