// SPDX-License-Identifier: Apache-2.0

import NIOCore
import NIOPosix
import NIOSSL
import TestDomains
import Testing
import Trust

@testable import Transport

@Suite("Plain error messages of connections", .timeLimit(.minutes(15)))
struct ReadableErrorTextTests {
  /// Text that only experts on the libraries understand.
  private static let jargon = ["(", "errno", "Error", "NIO", "descriptor", "::"]

  private func expectPlain(_ text: String, besides allowed: String = "") {
    for word in Self.jargon where !allowed.contains(word) { #expect(!text.contains(word), "\(text)") }
  }

  @Test("If nothing listens, the message is the system's")
  func nobodyListens() async throws {
    let group = MultiThreadedEventLoopGroup.singleton
    let server = try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: 0).get()
    let address = try #require(server.localAddress.flatMap { NetworkAddress($0) })
    try await server.close()
    let security = try TransportSecurity(root: TestDomain().root, identity: nil)
    let error = await #expect(throws: ConnectionError.self) { try await dialer(security).dial(address) }
    #expect(error.map { "\($0)" } == "cannot reach \(address): Connection refused")
  }

  @Test("If an address is in use, the message names no function")
  func addressInUse() async throws {
    let group = MultiThreadedEventLoopGroup.singleton
    let server = try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: 0).get()
    let port = try #require(server.localAddress?.port)
    let error = await #expect(throws: (any Error).self) {
      try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: port).get()
    }
    #expect(error.map(ReadableErrorText.of) == "Address already in use")
    try await server.close()
  }

  @Test("If the other side speaks another protocol or disconnects, the message says so")
  func otherProtocols() async throws {
    for answer in ["HTTP/1.1 400 Bad Request\r\n\r\n", ""] {
      let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .childChannelInitializer { channel in
          channel.writeAndFlush(ByteBuffer(string: answer)).flatMap { channel.close() }
        }.bind(host: "127.0.0.1", port: 0).get()
      let address = try #require(server.localAddress.flatMap { NetworkAddress($0) })
      let security = try TransportSecurity(root: TestDomain().root, identity: nil)
      let error = await #expect(throws: ConnectionError.self) { try await dialer(security).dial(address) }
      // The TLS library's name for the error is in parentheses.
      self.expectPlain(error.map { "\($0)" } ?? "", besides: "(")
      try await server.close()
    }
  }

  @Test("Single system errors have plain messages, too")
  func values() {
    #expect(ReadableErrorText.of(ChannelError.connectTimeout(.seconds(10))) == "no answer in time")
    #expect(ReadableErrorText.of(ChannelError.ioOnClosedChannel) == "the connection is closed")
    #expect(ReadableErrorText.of(NIOSSLError.uncleanShutdown) == "the other side hung up")
    #expect(
      ReadableErrorText.of(IOError(errnoCode: 98, reason: "bind(descriptor:ptr:bytes:)")) == "Address already in use")
    #expect(ReadableErrorText.of(ConnectionError.tooManyConnections) == "too many connections")
  }
}
