// SPDX-License-Identifier: Apache-2.0

/// The log's headers after a compaction point, 16 bytes each, and the memberships among its entries.
package struct LogHeaders: Hashable, Sendable {
  /// A membership, and the index of its entry.
  package struct MembershipRecord: Hashable, Sendable {
    package var index: LogIndex
    package var membership: Membership
  }

  private struct PackedHeader: Hashable, Sendable {
    var term: Term
    var code: UInt64  // Four times the byte count, plus the kind: 0 command, 1 noop, 2 membership.
  }

  /// The compaction point: the last entry without a header.
  package private(set) var compactedThrough: LogPosition
  /// The membership in force at `compactedThrough`, followed by those of later entries, in order.
  package private(set) var memberships: [MembershipRecord]

  private var packedHeaders: [PackedHeader] = []
  private var unusedPrefixCount = 0  // Unused slots at the front, removed in batches.

  package init(base: LogPosition, membership: Membership) {
    self.compactedThrough = base
    self.memberships = [MembershipRecord(index: base.index, membership: membership)]
  }

  package var count: Int { self.packedHeaders.count - self.unusedPrefixCount }
  package var lastIndex: LogIndex { LogIndex(self.compactedThrough.index.rawValue &+ UInt64(self.count)) }
  package var last: LogPosition {
    guard self.count > 0, let slot = self.packedHeaders.last else { return self.compactedThrough }
    return LogPosition(index: self.lastIndex, term: slot.term)
  }
  /// The newest membership in the log. It is in force at once, committed or not.
  package var membership: MembershipRecord { self.memberships[self.memberships.count - 1] }

  /// The membership in force at an index.
  package func membership(at index: LogIndex) -> Membership {
    (self.memberships.last { $0.index <= index } ?? self.memberships[0]).membership
  }

  /// Whether a member is a voter in the membership in force at an index, or in any later one.
  func mayBeVoter(_ member: MemberID, from index: LogIndex) -> Bool {
    let first = self.memberships.lastIndex { $0.index <= index } ?? 0
    return self.memberships[first...].contains { $0.membership.isVoter(member) }
  }

  private func arrayIndex(_ index: LogIndex) -> Int? {
    guard index > self.compactedThrough.index, index <= self.lastIndex else { return nil }
    return self.unusedPrefixCount + index.distance(after: self.compactedThrough.index) - 1
  }

  /// The term of an entry; nil before the compaction point and after the end.
  package func term(at index: LogIndex) -> Term? {
    if index == self.compactedThrough.index { return self.compactedThrough.term }
    return self.arrayIndex(index).map { self.packedHeaders[$0].term }
  }

  /// Bytes of the payload; zero if the log has no header for this index.
  package func byteCount(at index: LogIndex) -> Int {
    self.arrayIndex(index).map { Int(self.packedHeaders[$0].code >> 2) } ?? 0
  }

  func hasMembershipEntry(at index: LogIndex) -> Bool {
    self.arrayIndex(index).map { self.packedHeaders[$0].code & 3 == 2 } ?? false
  }

  package func header(at index: LogIndex) -> EntryHeader? {
    guard let number = self.arrayIndex(index) else { return nil }
    let slot = self.packedHeaders[number]
    return switch slot.code & 3 {
    case 0: EntryHeader(term: slot.term, kind: .command, byteCount: Int(slot.code >> 2))
    case 1: EntryHeader(term: slot.term, kind: .noop)
    default: EntryHeader(term: slot.term, kind: .membership(self.membership(at: index)))
    }
  }

  /// The headers from `first` on: at most `countMax`, and not more than fit into `byteCountMax`. The first is always
  /// included.
  package func headers(from first: LogIndex, countMax: Int, byteCountMax: Int) -> [EntryHeader] {
    var result: [EntryHeader] = []
    result.reserveCapacity(min(countMax, self.lastIndex.next.distance(after: first)))
    var bytes = 0
    var index = first
    while result.count < countMax, let header = self.header(at: index) {
      bytes += header.byteCount
      if bytes > byteCountMax, !result.isEmpty { break }
      result.append(header)
      index = index.next
    }
    return result
  }

  package mutating func append(_ header: EntryHeader) {
    let code: UInt64
    switch header.kind {
    case .command: code = UInt64(clamping: header.byteCount) << 2
    case .noop: code = 1
    case .membership(let membership):
      code = 2
      self.memberships.append(MembershipRecord(index: self.lastIndex.next, membership: membership))
    }
    self.packedHeaders.append(PackedHeader(term: header.term, code: code))
  }

  /// Removes the entries at `index` and after it, together with their memberships.
  package mutating func truncate(from index: LogIndex) {
    guard let number = self.arrayIndex(index) else { return }
    self.packedHeaders.removeSubrange(number...)
    while self.memberships.count > 1, self.membership.index >= index { self.memberships.removeLast() }
  }

  /// Removes the headers up to `index`. Does nothing if the log has no header for `index`.
  package mutating func compact(through index: LogIndex) {
    guard let number = self.arrayIndex(index) else { return }
    self.compactedThrough = LogPosition(index: index, term: self.packedHeaders[number].term)
    while self.memberships.count > 1, self.memberships[1].index <= index { self.memberships.removeFirst() }
    self.unusedPrefixCount = number + 1
    if self.unusedPrefixCount > 1024, self.unusedPrefixCount > self.packedHeaders.count / 2 {
      self.packedHeaders.removeSubrange(..<self.unusedPrefixCount)
      self.unusedPrefixCount = 0
    }
  }

  /// Replaces the membership at the compaction point with the one from a snapshot.
  mutating func rebaseMemberships(on membership: MembershipRecord) {
    self.memberships[0] = membership
  }

  /// The last position up to `index` with a term of at most `term`: the latest where two logs may agree (dissertation,
  /// 3.5).
  package func lastPosition(upTo index: LogIndex, termAtMost term: Term) -> LogPosition {
    var index = min(index, self.lastIndex)
    while let here = self.term(at: index) {
      if here <= term || index == self.compactedThrough.index { return LogPosition(index: index, term: here) }
      index = index.previous
    }
    return self.compactedThrough
  }
}
