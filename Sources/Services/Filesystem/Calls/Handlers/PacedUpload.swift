// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Transport
internal import Trust

/// The messages of a `Write` or `Upload` call. A new upload of a whole file may wait for its turn.
///
/// The handler must call ``end()``.
struct PacedUpload<Message: ContentMessage & Sendable>: AsyncSequence, Sendable {
  struct AsyncIterator: AsyncIteratorProtocol {
    fileprivate var turn: UploadTurn
    fileprivate var messages: RPCAsyncSequence<Message, any Error>.AsyncIterator

    mutating func next() async throws -> Message? { try await self.next(isolation: nil) }

    mutating func next(isolation actor: isolated (any Actor)?) async throws(any Error) -> Message? {
      var turn: UploadTurn = self.turn
      defer { self.turn = turn }
      return try await turn.next(mayWait: { $0.beginsLongUpload }) { try await self.messages.next(isolation: actor) }
    }
  }

  private let request: RPCAsyncSequence<Message, any Error>
  private let turn: UploadTurn

  init(_ request: RPCAsyncSequence<Message, any Error>, _ context: ServerContext, _ starts: UploadStarts) {
    // The upload of an anonymous caller is refused at once.
    (self.request, self.turn) = (request, UploadTurn(context, of: context.caller.credential?.path, in: starts))
  }

  var messages: RPCAsyncSequence<Message, any Error> { RPCAsyncSequence(wrapping: self) }

  func makeAsyncIterator() -> AsyncIterator {
    AsyncIterator(turn: self.turn, messages: self.request.makeAsyncIterator())
  }

  func end() { self.turn.end() }
}
