// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import Raft
package import SectorStore
private import Support

/// Reassembles the messages of one stream from the requests made by ``MemberRequestBuilder``.
package struct MemberMessageAssembler: ~Copyable {
  /// A message whose payloads have not arrived completely.
  private struct IncompleteMessage {
    let message: MessageAwaitingPayload
    var payload: [UInt8] = []
  }

  private let configuration: StoreConfiguration
  private let budget: AppendAssemblyBudget
  private var incomplete: IncompleteMessage?
  /// The number of messages passed on.
  package private(set) var deliveredMessageCount: UInt64 = 0

  var hasIncompleteMessage: Bool { self.incomplete != nil }

  package init(_ configuration: StoreConfiguration, budget: AppendAssemblyBudget) {
    self.configuration = configuration
    self.budget = budget
  }

  deinit {
    if let incomplete = self.incomplete { self.budget.release(incomplete.message.payloadByteCount) }
  }

  /// Passes on, in order, the messages that this request completes.
  package mutating func receive(
    _ request: Blocktree_V1_DeliverRequest, _ handOver: (Raft.Message, [LogPayload?]) -> Void
  ) throws(MemberError) {
    let found = request.messages.count
    guard found <= MemberLimits.messagesPerRequestMax else {
      throw .tooLarge("messages", limit: MemberLimits.messagesPerRequestMax, found: found)
    }
    var payload = request.payload[...]
    try self.completeMessage(from: &payload, handOver)
    for message in request.messages {
      guard self.incomplete == nil else { throw .invalid(field: "messages") }
      let message = try MessageAwaitingPayload(message)
      if payload.count >= message.payloadByteCount {
        let bytes = [UInt8](payload.prefix(message.payloadByteCount))
        payload = payload.dropFirst(message.payloadByteCount)
        try self.deliver(message, bytes, handOver)
      } else {
        guard self.budget.reserve(message.payloadByteCount) else { throw .busy }
        self.incomplete = IncompleteMessage(message: message)
        self.incomplete?.payload.reserveCapacity(message.payloadByteCount)
        try self.completeMessage(from: &payload, handOver)
      }
    }
    guard payload.isEmpty else { throw .invalid(field: "payload") }
  }

  /// Adds payload bytes to the incomplete message, if there is one.
  private mutating func completeMessage(
    from payload: inout Data, _ handOver: (Raft.Message, [LogPayload?]) -> Void
  ) throws(MemberError) {
    guard let byteCount = self.incomplete?.message.payloadByteCount else { return }
    let missing = byteCount - (self.incomplete?.payload.count ?? 0)
    self.incomplete?.payload.append(contentsOf: payload.prefix(missing))
    payload = payload.dropFirst(missing)
    guard let incomplete = self.incomplete, incomplete.payload.count == byteCount else { return }
    self.incomplete = nil
    self.budget.release(byteCount)
    try self.deliver(incomplete.message, incomplete.payload, handOver)
  }

  private mutating func deliver(
    _ message: MessageAwaitingPayload, _ payload: [UInt8], _ handOver: (Raft.Message, [LogPayload?]) -> Void
  ) throws(MemberError) {
    handOver(message.message, try message.decodePayloads(from: payload[...], self.configuration))
    self.deliveredMessageCount += 1
  }
}

/// Limits the bytes that incomplete appends of all streams may use together.
package final class AppendAssemblyBudget: Sendable {
  private let free: Mutex<Int>

  package init(_ byteCount: Int = MemberLimits.assemblyByteCountMax) { self.free = Mutex(byteCount) }

  package var freeByteCount: Int { self.free.withLock { $0 } }

  func reserve(_ byteCount: Int) -> Bool {
    self.free.withLock { free in
      guard byteCount <= free else { return false }
      free -= byteCount
      return true
    }
  }

  func release(_ byteCount: Int) { self.free.withLock { $0 += byteCount } }
}
