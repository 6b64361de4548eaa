// SPDX-License-Identifier: Apache-2.0

import Foundation
import NIOCore
import NIOPosix
import Synchronization
import TestSupport

/// A collector that receives the traces of nodes, at a loopback address of its own.
final class TestCollector: Sendable {
  /// A span, as nodes send it.
  struct Span: Decodable, Sendable {
    struct Attribute: Decodable, Sendable {
      struct Value: Decodable, Sendable {
        var stringValue: String?
        var intValue: String?
      }

      var key: String
      var value: Value
    }

    var traceId: String
    var spanId: String
    var parentSpanId: String?
    var name: String
    var kind: Int
    var attributes: [Attribute]
    /// The path of the process that sent it.
    var process: String?

    subscript(key: String) -> String? {
      self.attributes.first { $0.key == key }.flatMap { $0.value.stringValue ?? $0.value.intValue }
    }
  }

  private struct Message: Decodable {
    struct ResourceSpans: Decodable {
      struct Resource: Decodable { var attributes: [Span.Attribute] }
      struct ScopeSpans: Decodable { var spans: [Span] }

      var resource: Resource
      var scopeSpans: [ScopeSpans]
    }

    var resourceSpans: [ResourceSpans]
  }

  /// No node sends a longer request.
  private static let requestByteCountMax = 8 << 20

  /// The URL that nodes send traces to.
  let endpoint: String
  private let received = Mutex<(spans: [Span], text: String)>(([], ""))

  private init(endpoint: String) { self.endpoint = endpoint }

  /// All spans received so far.
  var spans: [Span] { self.received.withLock { $0.spans } }
  /// All requests received so far, as text.
  var text: String { self.received.withLock { $0.text } }

  /// - Parameter isSilent: whether to accept connections, but never answer.
  static func run<Result: Sendable>(
    isSilent: Bool = false, _ body: (TestCollector) async throws -> Result
  ) async throws -> Result {
    let host = NodeUnderTest.newHost()
    let server = try await ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
      .bind(host: host, port: 0) { channel in
        channel.eventLoop.makeCompletedFuture {
          try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
        }
      }
    let collector = TestCollector(endpoint: "http://\(host):\(server.channel.localAddress?.port ?? 0)")
    return try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await collector.serve(server, isSilent: isSilent) }
      defer { group.cancelAll() }
      return try await body(collector)
    }
  }

  private func serve(
    _ server: NIOAsyncChannel<NIOAsyncChannel<ByteBuffer, ByteBuffer>, Never>, isSilent: Bool
  ) async throws {
    try await server.executeThenClose { connections in
      for try await connection in connections {
        // Serve one connection at a time, like a slow collector.
        try? await connection.executeThenClose { inbound, outbound in
          var request = Data()
          for try await part in inbound {
            request.append(contentsOf: part.readableBytesView)
            guard request.count < Self.requestByteCountMax else { return }
            guard !isSilent, let body = Self.body(of: request) else { continue }
            try self.take(body)
            try await outbound.write(
              ByteBuffer(string: "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 2\r\n\r\n{}"))
            return
          }
        }
      }
    }
  }

  /// The body of a request; nil until the request is complete.
  private static func body(of request: Data) -> Data? {
    guard let end = request.firstRange(of: Data("\r\n\r\n".utf8)) else { return nil }
    let head = String(decoding: request[..<end.lowerBound], as: UTF8.self)
    guard head.hasPrefix("POST /v1/traces HTTP/1.1\r\n"),
      let length = head.lowercased().firstMatch(of: #/content-length: (\d+)/#).flatMap({ Int($0.1) }),
      request.distance(from: end.upperBound, to: request.endIndex) >= length
    else { return nil }
    return request[end.upperBound...]
  }

  private func take(_ body: Data) throws {
    let message = try JSONDecoder().decode(Message.self, from: body)
    self.received.withLock { received in
      received.text += String(decoding: body, as: UTF8.self)
      for resource in message.resourceSpans {
        let process = resource.resource.attributes.first { $0.key == "service.instance.id" }?.value.stringValue
        for var span in resource.scopeSpans.flatMap(\.spans) {
          span.process = process
          received.spans.append(span)
        }
      }
    }
  }
}
