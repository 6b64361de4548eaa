// SPDX-License-Identifier: Apache-2.0

import NIOCore
import NIOEmbedded
import NIOHTTP1
import Testing
import Web

/// A connection with the server's HTTP handlers, without a socket.
private final class Connection {
  private let channel = EmbeddedChannel()
  var isOpen: Bool { self.channel.isActive }

  init() throws {
    try self.channel.pipeline.syncOperations.addHandlers([
      HTTPResponseEncoder(), ByteToMessageHandler(HTTPRequestDecoder()), ResponseFramingHandler(),
    ])
    try self.channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
  }

  func ask(_ method: String, _ version: String, _ headers: String...) throws {
    let lines = ["\(method) / HTTP/\(version)", "Host: localhost"] + headers + ["", ""]
    try self.channel.writeInbound(ByteBuffer(string: lines.joined(separator: "\r\n")))
  }

  /// Returns the bytes that the client gets for this content.
  func respond(_ content: String, hasLength: Bool = false) throws -> String {
    let headers: HTTPHeaders = hasLength ? ["Content-Length": "\(content.utf8.count)"] : [:]
    let head = HTTPResponseHead(version: .http1_1, status: .ok, headers: headers)
    try self.channel.writeOutbound(HTTPServerResponsePart.head(head))
    if !content.isEmpty {
      try self.channel.writeOutbound(HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(string: content))))
    }
    try self.channel.writeOutbound(HTTPServerResponsePart.end(nil))
    var text = ""
    while case .byteBuffer(let bytes) = try self.channel.readOutbound(as: IOData.self) { text += String(buffer: bytes) }
    return text
  }
}

@Suite("The framing of responses")
struct ResponseFramingHandlerTests {
  @Test("A response to HEAD has no content and no final chunk")
  func head() throws {
    let connection = try Connection()
    for version in ["1.1", "1.0"] {
      try connection.ask("HEAD", version, "Connection: keep-alive")
      let text = try connection.respond("")
      #expect(text.hasSuffix("\r\n\r\n") && !text.contains("\r\n0\r\n"), "\(text)")
    }
    // Each response belongs to its own request.
    try connection.ask("HEAD", "1.1")
    try connection.ask("GET", "1.1")
    #expect(
      try connection.respond("").hasSuffix("\r\n\r\n")
        && connection.respond("text").hasSuffix("\r\n\r\n4\r\ntext\r\n0\r\n\r\n"))
    #expect(connection.isOpen)
  }

  @Test("An HTTP/1.0 client gets no chunks, and the connection ends with the response")
  func oldClient() throws {
    let connection = try Connection()
    try connection.ask("GET", "1.0")
    let text = try connection.respond("text")
    #expect(text.hasPrefix("HTTP/1.0 200 OK\r\n") && text.hasSuffix("\r\n\r\ntext"), "\(text)")
    #expect(text.contains("connection: close\r\n") && !text.lowercased().contains("transfer-encoding"), "\(text)")
    #expect(!connection.isOpen)
  }

  @Test("An HTTP/1.0 connection stays open only if the client asks for it and the response has a length")
  func keptConnection() throws {
    let connection = try Connection()
    try connection.ask("GET", "1.0", "Connection: keep-alive")
    let text = try connection.respond("text", hasLength: true)
    #expect(text.contains("connection: keep-alive\r\n") && text.hasSuffix("\r\n\r\ntext"), "\(text)")
    #expect(connection.isOpen)
    try connection.ask("GET", "1.0", "Connection: keep-alive")
    #expect(try connection.respond("text").contains("connection: close\r\n"))
    #expect(!connection.isOpen)
  }
}
