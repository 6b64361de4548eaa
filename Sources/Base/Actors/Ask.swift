// SPDX-License-Identifier: Apache-2.0

/// A question in a message: the request, and the means to answer it.
///
/// It can be answered later, on any thread, and by another actor. Only the first answer counts. When the last copy is
/// dropped without an answer, the asker gets `AskError.unanswered`, or `failed` if the handler threw.
@usableFromInline package struct Ask<Request: Sendable, Reply: Sendable>: Sendable {
  @usableFromInline package let request: Request
  @usableFromInline let token: ReplyToken

  @inlinable init(_ request: Request, replyingTo sink: ReplySink<Reply>) {
    self.request = request
    self.token = ReplyToken(to: sink)
  }

  /// Answers the question.
  ///
  /// - Returns: false if the asker has given up, or the question was answered already.
  @inlinable
  @discardableResult
  package func reply(_ reply: Reply) -> Bool {
    guard let sink = self.token.takeSink() else { return false }
    // The cast is safe: `init` accepts only sinks of this type.
    return unsafeDowncast(sink, to: ReplySink<Reply>.self).complete(.success(reply))
  }

  /// Whether an answer would be ignored: the question timed out, was cancelled, or has an answer already.
  package var isAnsweredOrAbandoned: Bool { self.token.isAnsweredOrAbandoned }
}
