// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema

/// Converts queued messages to requests of the stream, each with up to ``MemberLimits/requestByteCount`` bytes of
/// payloads, which are not copied.
package struct MemberRequestBuilder: Sendable {
  private var messages: ArraySlice<MemberMessage>
  /// The rest of the last message's payloads, which did not fit into the last request.
  private var remainingPayload: ArraySlice<ArraySlice<UInt8>> = []
  /// One error for each message that cannot be sent, because its payloads do not match its header or exceed the limits.
  package private(set) var encodingErrors: [MemberError] = []

  package init(_ messages: [MemberMessage]) { self.messages = messages[...] }

  /// The next request and its payload, or nil when all messages are sent.
  package mutating func next() -> (request: Blocktree_V1_DeliverRequest, payload: PayloadParts)? {
    var payload: PayloadParts = []
    var request = Blocktree_V1_DeliverRequest()
    var room = MemberLimits.requestByteCount
    self.movePayload(to: &payload, &room)
    while self.remainingPayload.isEmpty, room > 0, request.messages.count < MemberLimits.messagesPerRequestMax,
      let message = self.messages.popFirst()
    {
      var parts: PayloadParts = []
      do throws(MemberError) {
        request.messages.append(try Blocktree_V1_RaftMessage(message, parts: &parts))
      } catch {
        self.encodingErrors.append(error)
        continue
      }
      room -= 64 + 32 * message.payloads.count
      self.remainingPayload = parts[...]
      self.movePayload(to: &payload, &room)
    }
    return request.messages.isEmpty && payload.isEmpty ? nil : (request, payload)
  }

  /// Moves as many payload bytes as fit into the request, and skips empty parts.
  private mutating func movePayload(to payload: inout PayloadParts, _ room: inout Int) {
    while let part = self.remainingPayload.first, part.isEmpty || room > 0 {
      let piece = part.prefix(max(0, room))
      if !piece.isEmpty { payload.append(piece) }
      room -= piece.count
      if piece.count == part.count {
        self.remainingPayload.removeFirst()
      } else {
        self.remainingPayload[self.remainingPayload.startIndex] = part.dropFirst(piece.count)
      }
    }
  }
}
