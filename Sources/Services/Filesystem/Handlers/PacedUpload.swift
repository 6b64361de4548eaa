// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
internal import Transport
internal import Trust

/// The messages of a `Write` or `Upload` call. A new upload of a whole file gets its first message only in its turn.
///
/// The handler must call ``end()``.
struct PacedUpload<Message: ContentMessage & Sendable>: AsyncSequence, Sendable {
  struct AsyncIterator: AsyncIteratorProtocol {
    fileprivate let upload: PacedUpload
    fileprivate var messages: RPCAsyncSequence<Message, any Error>.AsyncIterator
    fileprivate var isFirst: Bool = true
    /// Nil unless the upload has taken a turn.
    fileprivate var flow: RequestFlow?

    mutating func next() async throws -> Message? { try await self.next(isolation: nil) }

    mutating func next(isolation actor: isolated (any Actor)?) async throws(any Error) -> Message? {
      if let flow { self.upload.starts.note(flow, isIdle: true) }
      let message: Message? = try await self.messages.next(isolation: actor)
      if let flow { self.upload.starts.note(flow, isIdle: false) }
      if exchange(&self.isFirst, with: false), let message, message.beginsLongUpload, let flow = self.upload.flow,
        let principal = self.upload.principal, try await !flow.isComplete
      {
        try await self.upload.starts.waitForTurn(flow, of: principal)
        self.flow = flow
      }
      return message
    }
  }

  private let request: RPCAsyncSequence<Message, any Error>
  private let starts: UploadStarts
  private let flow: RequestFlow?
  /// Nil for an anonymous caller, whose upload is refused at once.
  private let principal: TreePath?

  init(_ request: RPCAsyncSequence<Message, any Error>, _ context: ServerContext, _ starts: UploadStarts) {
    (self.request, self.starts) = (request, starts)
    (self.flow, self.principal) = (context.requestFlow, context.caller.credential?.path)
  }

  var messages: RPCAsyncSequence<Message, any Error> { RPCAsyncSequence(wrapping: self) }

  func makeAsyncIterator() -> AsyncIterator { AsyncIterator(upload: self, messages: self.request.makeAsyncIterator()) }

  func end() { if let flow { self.starts.end(flow) } }
}
