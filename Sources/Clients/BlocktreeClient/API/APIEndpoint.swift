// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import GRPCProtobuf
internal import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

private import struct Synchronization.Atomic

/// A Unix socket at which stock gRPC clients call Blocktree's own API, as the client's principal.
package struct APIEndpoint: Sendable {
  /// In the trailers of an error after which a change may have been made, or a message handled.
  private static let mayBeDoneKey: String = "blocktree-may-be-done"
  private static let callCountMax: Int = 4_096
  /// Further calls that renew or close open files, so that one busy program cannot cost another its locks.
  private static let renewalReserve: Int = 1_024

  private static let uploadMethods: Set<MethodDescriptor> = [
    Blocktree_V1_FilesystemService.Method.Write.descriptor, Blocktree_V1_FilesystemService.Method.Upload.descriptor,
  ]

  private final class CallCount: Sendable { let value: Atomic<Int> = Atomic(0) }

  private let api: RoutedAPI
  private let client: Client
  private let reflection: SchemaReflection
  private let calls: [MethodDescriptor: SchemaCall]
  private let callCount: CallCount = CallCount()
  let uploadStarts: UploadStarts = UploadStarts()

  package init(_ client: Client) throws {
    let own: [SchemaCall] = SchemaCall.all.filter { $0.endpointRoute != nil }
    let standard: [SchemaCall] = SchemaCall.all.filter { $0.descriptor.service.package.hasPrefix("grpc.") }
    (self.api, self.client) = (RoutedAPI(client), client)
    self.reflection = try SchemaReflection(hosted: Array(Set(own.map(\.descriptor.service.fullyQualifiedService))))
    self.calls = Dictionary((own + standard).map { ($0.descriptor, $0) }) { first, _ in first }
  }

  /// Serves calls until `stop` returns, and then lets the running ones finish. Cancellation ends them at once.
  ///
  /// - Throws: ``PortForwarder/CannotListen``; the errors of `listening`.
  package func run(
    at path: String, gracePeriod: Duration, until stop: () async -> Void, listening: () throws -> Void
  ) async throws {
    let server: LocalCallServer = LocalCallServer(Array(self.calls.keys)) { await self.serve($0, $1) }
    let listener: LocalListener
    do {
      listener = try await LocalListener(.unixSocket(path: path), on: self.client.eventLoop, serve: server.serve)
    } catch {
      throw PortForwarder.CannotListen(reason: ReadableErrorText.of(error))
    }
    let started: Result<Void, any Error> = Result { try listening() }
    if case .success = started { await stop() }
    // The calls that have held locks still need to send their status.
    let lockGrace: Duration = await self.api.locks.stop() ? Client.lockSafetyMargin : .zero
    await listener.close(within: Task.isCancelled ? .zero : max(gracePeriod, lockGrace))
    await server.end()
    try started.get()
  }

  private func serve(_ stream: LocalCallServer.Stream, _ context: ServerContext) async {
    let method: MethodDescriptor = context.descriptor
    // All local programs share one queue. With a turn for each connection, many connections would lift the limit.
    let principal: TreePath? = Self.uploadMethods.contains(method) ? .root : nil
    let turn: UploadTurn = UploadTurn(context, of: principal, in: self.uploadStarts)
    defer { turn.end() }
    let call: ServedByteCall = ServedByteCall(stream, turn)
    let effects: CallEffects = CallEffects(method, changesState: self.calls[method]?.changesState ?? true)
    let reserve: Int = method.method == "KeepFiles" || method.method == "CloseFiles" ? Self.renewalReserve : 0
    do {
      defer { self.callCount.value.subtract(1, ordering: .relaxed) }
      guard self.callCount.value.add(1, ordering: .relaxed).newValue <= Self.callCountMax + reserve else {
        throw BlocktreeError(code: .resourceExhausted, reason: .busy, message: "Too many calls are running.")
      }
      try await race {
        var begun: ByteCall = try await call.begin()
        begun.deadline = context.deadline
        try await self.perform(method, effects.observing(begun))
      } against: {
        try await context.cancellation.cancelled
        throw CancellationError()
      }
      await call.end(Status(code: .ok, message: ""), [:])
    } catch {
      var failure: BlocktreeError =
        (try? BlocktreeError(thrown: error)) ?? BlocktreeError(code: .cancelled, message: "The call was cancelled.")
      // Stock gRPC clients show only the text.
      if self.calls[method]?.endpointRoute == "routed", failure.affectsOneFile || failure.code == .alreadyExists {
        let files: [String] = RequestPaths.files(in: call.firstRequest.withLock { $0 } ?? [], of: method)
        if !files.isEmpty { failure.message = "\(failure.message) (\(files.joined(separator: " to ")))" }
      }
      let status: RPCError = Self.status(of: failure, mayBeDone: effects.mayBeDone(after: failure))
      await call.end(Status(code: .init(status.code), message: status.message), status.metadata)
    }
  }

  private func perform(_ method: MethodDescriptor, _ call: ByteCall) async throws {
    guard method.service.package.hasPrefix("grpc.reflection.") else { return try await self.api.call(method, call) }
    while let question = try await call.next() {
      try await call.answered(self.reflection.answer(to: .init(request: question)).serializedBytes())
    }
  }

  private static func status(of error: BlocktreeError, mayBeDone: Bool) -> RPCError {
    let code: RPCError.Code = Status.Code(rawValue: error.code.rawValue).flatMap(RPCError.Code.init) ?? .unknown
    let message: String = mayBeDone ? "\(error.message) (It may have been done.)" : error.message
    var status: RPCError =
      error.reason.map {
        RPCError(GoogleRPCStatus(code, message, reason: $0.rawValue, error.metadata, retryAfter: error.retryDelay))
      } ?? RPCError(code: code, message: message)
    if mayBeDone { status.metadata.addString("1", forKey: Self.mayBeDoneKey) }
    return status
  }
}

/// Turns the stream of a served call into a ``ByteCall``.
private final class ServedByteCall: @unchecked Sendable {
  /// Used by one task at a time, because a call asks for its next request only when it has the previous one.
  private var requests: RPCAsyncSequence<RPCRequestPart<[UInt8]>, any Error>.AsyncIterator
  private var turn: UploadTurn
  private let responses: RPCWriter<RPCResponsePart<[UInt8]>>.Closable
  private let hasAnswered: Atomic<Bool> = Atomic(false)
  let firstRequest: Mutex<[UInt8]?> = Mutex(nil)

  init(_ stream: LocalCallServer.Stream, _ turn: UploadTurn) {
    (self.requests, self.responses, self.turn) = (stream.inbound.makeAsyncIterator(), stream.outbound, turn)
  }

  /// The caller's deadline cancels the call, so it has no timeout of its own.
  func begin() async throws -> ByteCall {
    var metadata: Metadata = [:]
    if case .metadata(let received)? = try await self.requests.next(isolation: #isolation) {
      // Other metadata could turn the call into one for an exposed server, or confuse the routing.
      for trace in received[stringValues: "traceparent"] where trace.utf8.allSatisfy({ (32..<127).contains($0) }) {
        metadata.addString(trace, forKey: "traceparent")
      }
    }
    return ByteCall(
      metadata: metadata, timeout: nil,
      next: { try await self.turn.next(mayWait: Self.mayWait, read: self.readMessage) },
      answered: { message in
        if !self.hasAnswered.exchange(true, ordering: .relaxed) { try await self.responses.write(.metadata([:])) }
        try await self.responses.write(.message(message))
      })
  }

  private func readMessage() async throws -> [UInt8]? {
    guard case .message(let message)? = try await self.requests.next(isolation: #isolation) else {
      // An end that is due to a cancellation must not complete a write.
      try Task.checkCancellation()
      return nil
    }
    self.firstRequest.withLock { $0 = $0 ?? message }
    return message
  }

  /// A write to an open file never waits, because other calls and a lease may depend on it. `Write` and `Upload` have
  /// their header in the same field.
  private static func mayWait(_ first: [UInt8]) -> Bool {
    (try? Blocktree_V1_WriteRequest(serializedBytes: first))?.header.openFile.isEmpty ?? true
  }

  func end(_ status: Status, _ trailers: Metadata) async {
    try? await self.responses.write(.status(status, trailers))
    await self.responses.finish()
  }
}
