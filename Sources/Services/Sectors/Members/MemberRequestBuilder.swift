// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation

/// Converts queued messages to requests of the stream, each with up to ``MemberLimits/requestByteCount`` bytes of
/// payloads. Creates one request at a time, so that an append of many MiB is not copied as a whole.
package struct MemberRequestBuilder: Sendable {
  private var messages: ArraySlice<MemberMessage>
  /// The rest of the last message's payloads, which did not fit into the last request.
  private var remainingPayload: ArraySlice<ArraySlice<UInt8>> = []
  /// One error for each message that cannot be sent, because its payloads do not match its header or exceed the limits.
  package private(set) var encodingErrors: [MemberError] = []

  package init(_ messages: [MemberMessage]) { self.messages = messages[...] }

  /// The next request, or nil when all messages are sent.
  package mutating func next() -> Blocktree_V1_DeliverRequest? {
    var request = Blocktree_V1_DeliverRequest()
    var room = MemberLimits.requestByteCount
    self.movePayload(to: &request, &room)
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
      self.movePayload(to: &request, &room)
    }
    return request.messages.isEmpty && request.payload.isEmpty ? nil : request
  }

  /// Moves as many payload bytes as fit into the request, and skips empty parts.
  private mutating func movePayload(to request: inout Blocktree_V1_DeliverRequest, _ room: inout Int) {
    let byteCount = min(self.remainingPayload.reduce(0) { $0 + $1.count }, max(0, room))
    // Reserve only once: reserving the exact size again for each part would copy all previous bytes each time.
    if request.payload.isEmpty { request.payload.reserveCapacity(byteCount) }
    while let part = self.remainingPayload.first, part.isEmpty || room > 0 {
      let piece = part.prefix(max(0, room))
      piece.withUnsafeBytes { request.payload.append(contentsOf: $0) }
      room -= piece.count
      if piece.count == part.count {
        self.remainingPayload.removeFirst()
      } else {
        self.remainingPayload[self.remainingPayload.startIndex] = part.dropFirst(piece.count)
      }
    }
  }
}
