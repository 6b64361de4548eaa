// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import Raft
package import SectorStore
internal import SwiftProtobuf
internal import Trust

/// A consensus message and, for an append, one payload for each entry.
package struct MemberMessage: Sendable {
  package var message: Raft.Message
  package var payloads: [LogPayload?]

  package init(message: Raft.Message, payloads: [LogPayload?] = []) {
    self.message = message
    self.payloads = payloads
  }

  /// The approximate size of the message in the stream, in bytes.
  var byteCount: Int {
    guard case .append(_, let entries, _) = self.message.body else { return 64 }
    return entries.reduce(64) { $0 + 32 + $1.byteCount }
  }
}

/// Payload bytes in the order in which they are sent, without copies.
package typealias PayloadParts = [ArraySlice<UInt8>]

// MARK: - Domain to schema

extension Blocktree_V1_RaftMessage {
  /// Throws if entries and payloads do not match, or exceed the receiver's limits.
  ///
  /// - Parameter parts: receives the payload bytes to send.
  package init(_ message: MemberMessage, parts: inout PayloadParts) throws(MemberError) {
    self.init()
    self.incarnation = message.message.incarnation.rawValue
    self.term = message.message.term.rawValue
    self.pause = message.message.pause
    let report: LinkReport = message.message.report
    (self.sentAt, self.echo, self.silenceAllowance) = (report.sentAt, report.echo, report.silenceAllowance)
    (self.majorityRoundTrip, self.hold) = (report.majorityRoundTrip, report.hold)
    self.body = try OneOf_Body(message.message.body, message.payloads, parts: &parts)
  }
}

extension Blocktree_V1_RaftMessage.OneOf_Body {
  fileprivate init(
    _ body: Raft.Message.Body, _ payloads: [LogPayload?], parts: inout PayloadParts
  ) throws(MemberError) {
    if case .append = body {} else if !payloads.isEmpty { throw .invalid(field: "payloads") }
    switch body {
    case .preVoteRequest(let last): self = .preVoteRequest(.with { $0.last = .init(last) })
    case .preVoteReply(let term, let granted):
      self = .preVoteReply(
        .with {
          $0.term = term.rawValue
          $0.granted = granted
        })
    case .voteRequest(let last, let isTransfer):
      self = .voteRequest(
        .with {
          $0.last = .init(last)
          $0.isTransfer = isTransfer
        })
    case .voteReply(let granted): self = .voteReply(.with { $0.granted = granted })
    case .heartbeat(let round, let commit, let isLeased):
      self = .heartbeat(
        .with {
          $0.round = round.rawValue
          $0.commit = commit.rawValue
          $0.isUnleased = !isLeased
        })
    case .heartbeatReply(let round, let isWritable):
      self = .heartbeatReply(
        .with {
          $0.round = round.rawValue
          $0.isWritable = isWritable
        })
    case .append(let after, let entries, let commit):
      let messages = try Blocktree_V1_RaftEntry.encodeEntryHeaders(entries, payloads, parts: &parts)
      self = .append(
        .with {
          $0.after = .init(after)
          $0.entries = messages
          $0.commit = commit.rawValue
        })
    case .appendReply(let result): self = .appendReply(.with { $0.result = .init(result) })
    case .timeoutNow: self = .timeoutNow(.init())
    case .readRequest(let nonce): self = .readRequest(.with { $0.nonce = nonce.rawValue })
    case .readReply(let nonce, let index):
      self = .readReply(
        .with {
          $0.nonce = nonce.rawValue
          if let index { $0.index = index.rawValue }
        })
    case .termNotice: self = .termNotice(.init())
    }
  }
}

extension Blocktree_V1_RaftLogPosition {
  fileprivate init(_ position: LogPosition) {
    self.init()
    self.index = position.index.rawValue
    self.term = position.term.rawValue
  }
}

extension Blocktree_V1_RaftAppendReply.OneOf_Result {
  fileprivate init(_ result: Raft.Message.AppendResult) {
    switch result {
    case .matched(let index): self = .matched(index.rawValue)
    case .mismatched(let after, let hint):
      self = .mismatched(
        .with {
          $0.after = after.rawValue
          $0.hint = .init(hint)
        })
    case .unwritable: self = .unwritable(.init())
    }
  }
}

extension Blocktree_V1_RaftEntry {
  fileprivate static func encodeEntryHeaders(
    _ entries: [EntryHeader], _ payloads: [LogPayload?], parts: inout PayloadParts
  ) throws(MemberError) -> [Self] {
    guard entries.count <= MemberLimits.entriesPerAppendMax else {
      throw .tooLarge("entries", limit: MemberLimits.entriesPerAppendMax, found: entries.count)
    }
    guard payloads.count == entries.count else { throw .invalid(field: "payloads") }
    var messages: [Self] = []
    messages.reserveCapacity(entries.count)
    var room = MemberLimits.appendByteCountMax
    for (entry, payload) in zip(entries, payloads) {
      messages.append(try Self(entry, payload, room: &room, parts: &parts))
    }
    return messages
  }

  private init(
    _ entry: EntryHeader, _ payload: LogPayload?, room: inout Int, parts: inout PayloadParts
  ) throws(MemberError) {
    self.init()
    self.term = entry.term.rawValue
    switch (entry.kind, payload) {
    case (.command, .change(let change)):
      guard let byteCount = UInt64(exactly: entry.byteCount) else { throw .invalid(field: "byte_count") }
      let encoded = change.encodedForMembers()
      let blockByteCount = change.blocks.reduce(0) { $0 + $1.bytes.count }
      try Self.take(encoded.count + blockByteCount, from: &room)
      parts.append(encoded[...])
      for block in change.blocks { parts.append(block.bytes) }
      self.command = .with {
        $0.byteCount = byteCount
        $0.changeByteCount = UInt32(encoded.count)
        $0.blockByteCount = UInt32(blockByteCount)
      }
    case (.noop, nil), (.noop, .noop): self.noop = .init()
    // The header contains the whole membership. Sending it only once rules out contradictions.
    case (.membership(let membership), nil), (.membership(let membership), .membership):
      self.membership = .init(membership)
    case (.command, _), (.noop, _), (.membership, _): throw .invalid(field: "payloads")
    }
  }

  private static func take(_ byteCount: Int, from room: inout Int) throws(MemberError) {
    guard byteCount <= room else {
      let limit = MemberLimits.appendByteCountMax
      throw .tooLarge("payloads", limit: limit, found: limit - room + byteCount)
    }
    room -= byteCount
  }
}

extension Blocktree_V1_RaftMembership {
  fileprivate init(_ membership: Membership) {
    self.init()
    self.voters = membership.voters.map(\.rawValue)
    self.outgoing = membership.outgoing.map(\.rawValue)
    self.learners = membership.learners.map(\.rawValue)
  }
}

extension Blocktree_V1_MemberIdentity {
  init(_ identity: MemberIdentity) {
    self.init()
    self.generation = identity.generation
    self.member = identity.presentOrFutureMember?.rawValue ?? 0
    self.incarnation = identity.incarnation.rawValue
    self.warrant = Data(identity.warrant)
    self.lastLogIndex = identity.lastLogIndex.rawValue
    self.run = identity.run
  }
}

// MARK: - Schema to domain

/// A message whose payloads have not arrived yet.
package struct MessageAwaitingPayload: Sendable {
  /// The kind and the size of a log entry's payload.
  private enum EntryPayloadKind: Sendable {
    case change(byteCount: Int, blockByteCount: Int)
    case noop
    case membership
  }

  package let message: Raft.Message
  /// Bytes of all payloads; at most ``MemberLimits/appendByteCountMax``.
  package let payloadByteCount: Int
  private let entryPayloadKinds: [EntryPayloadKind]

  package init(_ message: Blocktree_V1_RaftMessage) throws(MemberError) {
    var shapes: [EntryPayloadKind] = []
    var byteCount = 0
    guard let body = message.body else { throw .invalid(field: "body") }
    var decoded: Raft.Message = Raft.Message(
      incarnation: GroupIncarnation(message.incarnation), term: Term(message.term),
      body: try Self.body(body) { (entries) throws(MemberError) in
        try Self.entryHeaders(entries, &shapes, &byteCount)
      }, pause: message.pause)
    (decoded.report.sentAt, decoded.report.echo) = (message.sentAt, message.echo)
    decoded.report.silenceAllowance = message.silenceAllowance
    (decoded.report.majorityRoundTrip, decoded.report.hold) = (message.majorityRoundTrip, message.hold)
    self.message = decoded
    self.entryPayloadKinds = shapes
    self.payloadByteCount = byteCount
  }

  /// Splits the payload bytes by entry. `bytes` must have exactly the expected length.
  package func decodePayloads(
    from bytes: ArraySlice<UInt8>, _ configuration: StoreConfiguration
  ) throws(MemberError) -> [LogPayload?] {
    assert(bytes.count == self.payloadByteCount)
    var rest = bytes
    var payloads: [LogPayload?] = []
    payloads.reserveCapacity(self.entryPayloadKinds.count)
    for shape in self.entryPayloadKinds {
      switch shape {
      case .change(let byteCount, let blockByteCount):
        let encoded = rest.prefix(byteCount)
        let blocks = rest.dropFirst(byteCount).prefix(blockByteCount)
        rest = rest.dropFirst(byteCount + blockByteCount)
        guard let change = Change(encoded: encoded, blocks: blocks, configuration: configuration) else {
          throw .invalid(field: "payload")
        }
        payloads.append(.change(change))
      case .noop: payloads.append(.noop)
      case .membership: payloads.append(nil)
      }
    }
    return payloads
  }

  private static func body(
    _ body: Blocktree_V1_RaftMessage.OneOf_Body,
    headers: ([Blocktree_V1_RaftEntry]) throws(MemberError) -> [EntryHeader]
  ) throws(MemberError) -> Raft.Message.Body {
    switch body {
    case .preVoteRequest(let request):
      return .preVoteRequest(last: try Self.logPosition(request.hasLast, request.last, "last"))
    case .preVoteReply(let reply): return .preVoteReply(for: Term(reply.term), granted: reply.granted)
    case .voteRequest(let request):
      return .voteRequest(
        last: try Self.logPosition(request.hasLast, request.last, "last"), isTransfer: request.isTransfer)
    case .voteReply(let reply): return .voteReply(granted: reply.granted)
    case .heartbeat(let heartbeat):
      return .heartbeat(
        round: HeartbeatRound(heartbeat.round), commit: Raft.LogIndex(heartbeat.commit),
        isLeased: !heartbeat.isUnleased)
    case .heartbeatReply(let reply):
      return .heartbeatReply(round: HeartbeatRound(reply.round), isWritable: reply.isWritable)
    case .append(let append):
      return .append(
        after: try Self.logPosition(append.hasAfter, append.after, "after"), entries: try headers(append.entries),
        commit: Raft.LogIndex(append.commit))
    case .appendReply(let reply):
      switch reply.result {
      case .matched(let index): return .appendReply(.matched(Raft.LogIndex(index)))
      case .mismatched(let mismatch):
        return .appendReply(
          .mismatched(
            after: Raft.LogIndex(mismatch.after), hint: try Self.logPosition(mismatch.hasHint, mismatch.hint, "hint")))
      case .unwritable: return .appendReply(.unwritable)
      case nil: throw .invalid(field: "result")
      }
    case .timeoutNow: return .timeoutNow
    case .readRequest(let request): return .readRequest(ReadNonce(request.nonce))
    case .readReply(let reply):
      return .readReply(ReadNonce(reply.nonce), index: reply.hasIndex ? Raft.LogIndex(reply.index) : nil)
    case .termNotice: return .termNotice
    }
  }

  private static func logPosition(
    _ isThere: Bool, _ position: Blocktree_V1_RaftLogPosition, _ field: String
  ) throws(MemberError) -> LogPosition {
    guard isThere else { throw .invalid(field: field) }
    return LogPosition(index: Raft.LogIndex(position.index), term: Term(position.term))
  }

  private static func entryHeaders(
    _ entries: [Blocktree_V1_RaftEntry], _ shapes: inout [EntryPayloadKind], _ byteCount: inout Int
  ) throws(MemberError) -> [EntryHeader] {
    guard entries.count <= MemberLimits.entriesPerAppendMax else {
      throw .tooLarge("entries", limit: MemberLimits.entriesPerAppendMax, found: entries.count)
    }
    var headers: [EntryHeader] = []
    headers.reserveCapacity(entries.count)
    shapes.reserveCapacity(entries.count)
    for entry in entries {
      let (header, shape) = try Self.entry(entry)
      if case .change(let changeByteCount, let blockByteCount) = shape { byteCount += changeByteCount + blockByteCount }
      guard byteCount <= MemberLimits.appendByteCountMax else {
        throw .tooLarge("payloads", limit: MemberLimits.appendByteCountMax, found: byteCount)
      }
      headers.append(header)
      shapes.append(shape)
    }
    return headers
  }

  private static func entry(_ entry: Blocktree_V1_RaftEntry) throws(MemberError) -> (EntryHeader, EntryPayloadKind) {
    let term = Term(entry.term)
    switch entry.kind {
    case .command(let command):
      guard command.byteCount <= UInt64(Raft.Limits.entryByteCountMax) else { throw .invalid(field: "byte_count") }
      guard command.changeByteCount > 0 else { throw .invalid(field: "change_byte_count") }
      return (
        EntryHeader(term: term, kind: .command, byteCount: Int(command.byteCount)),
        .change(byteCount: Int(command.changeByteCount), blockByteCount: Int(command.blockByteCount))
      )
    case .noop: return (EntryHeader(term: term, kind: .noop), .noop)
    case .membership(let message):
      let membership = Membership(
        voters: try Self.members(message.voters), outgoing: try Self.members(message.outgoing),
        learners: try Self.members(message.learners))
      guard let membership else { throw .invalid(field: "membership") }
      return (EntryHeader(term: term, kind: .membership(membership)), .membership)
    case nil: throw .invalid(field: "kind")
    }
  }

  private static func members(_ members: [UInt64]) throws(MemberError) -> [MemberID] {
    guard members.count <= Membership.countMax else {
      throw .tooLarge("membership", limit: Membership.countMax, found: members.count)
    }
    guard !members.contains(0) else { throw .invalid(field: "membership") }
    return members.map { MemberID($0) }
  }
}

extension MemberIdentity {
  init(_ message: Blocktree_V1_MemberIdentity) throws(MemberError) {
    guard message.generation != 0 else { throw .invalid(field: "generation") }
    self.init(
      generation: message.generation, member: message.member == 0 ? nil : MemberID(message.member),
      incarnation: GroupIncarnation(message.incarnation), warrant: try Self.warrant(message.warrant),
      lastLogIndex: Raft.LogIndex(message.lastLogIndex), run: message.run)
  }

  /// The bytes of a warrant, unverified.
  static func warrant(_ bytes: Data) throws(MemberError) -> [UInt8] {
    guard bytes.count <= RecoveryWarrant.byteCountMax else {
      throw .tooLarge("warrant", limit: RecoveryWarrant.byteCountMax, found: bytes.count)
    }
    return Array(bytes)
  }
}
