// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import SwiftProtobuf

/// Writes the answer to a call that is served without the gRPC runtime.
struct AnswerWriter: Sendable {
  /// The beginning of every answer of a server.
  final class Head: Sendable {
    fileprivate let metadata: Metadata
    fileprivate let fields: OutgoingHeaders

    init(_ metadata: Metadata) { (self.metadata, self.fields) = (metadata, .answer(metadata)) }
  }

  private static let success: CallStatus = CallStatus(Status(code: .ok, message: ""))

  let access: ThreadSafeStream
  let head: Head
  let callerCheck: CallerCheck?

  func begin() {
    guard let stream = self.access.streamIfOnEventLoop else { return self.access.execute { _ in self.begin() } }
    stream.sendHead(self.head.fields)
  }

  /// Writes one message, and returns when the connection has room for more.
  func write(_ parts: [ArraySlice<UInt8>]) async throws {
    if let refusal = self.callerCheck?.refusalOfAnswer() { throw refusal }
    guard let isFull = try self.access.streamIfOnEventLoop.map({ try Self.send(parts, to: $0) }) else {
      return try await self.access.write { _ = try Self.send(parts, to: $0) }
    }
    if isFull { try await self.access.waitForRoom() }
  }

  /// Returns whether the stream is full.
  private static func send(_ parts: [ArraySlice<UInt8>], to stream: HTTP2Stream) throws -> Bool {
    guard stream.canSend else { throw RPCError(code: .unavailable, message: "The call has ended.") }
    stream.send(parts: parts)
    return stream.isOutputFull
  }

  /// Ends the call with success, after an optional last message.
  func finish(_ message: [UInt8]?) {
    guard let stream = self.access.streamIfOnEventLoop else { return self.access.execute { _ in self.finish(message) } }
    if let refusal = self.callerCheck?.refusalOfAnswer() { return self.fail(refusal) }
    stream.sendHead(self.head.fields)
    if let message { stream.send(message) }
    stream.sendStatus(Self.success)
  }

  func fail(_ error: RPCError) {
    let reported: RPCError = self.callerCheck?.refusalOfFailure() ?? error
    self.access.execute { $0.sendStatus(CallStatus(reported), self.head.metadata) }
  }
}

struct MessageWriter<Element: Message>: RPCWriterProtocol {
  let answers: AnswerWriter

  func write(_ message: Element) async throws {
    try await self.answers.write([(try message.serializedBytes() as [UInt8])[...]])
  }

  func write(contentsOf messages: some Sequence<Element>) async throws {
    for message in messages { try await self.write(message) }
  }
}
