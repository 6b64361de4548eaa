// SPDX-License-Identifier: Apache-2.0

/// The data of a session, without its results.
package struct SessionHeader: Hashable, Sendable {
  package var owner: [UInt8]
  package var openedAt: Int64
  /// The highest sequence number applied; 0 before the first.
  package var highestSequence: UInt64
  /// The last entry that used the session.
  package var lastUsed: LogIndex

  package init(owner: [UInt8], openedAt: Int64, highest: UInt64, lastUsed: LogIndex) {
    self.owner = owner
    self.openedAt = openedAt
    self.highestSequence = highest
    self.lastUsed = lastUsed
  }
}

/// Whether an operation has been applied.
package enum OperationStatus: Hashable, Sendable {
  case applied(result: [UInt8])
  case new
  /// At least 1,024 below the session's highest sequence number, so the result is no longer known.
  case tooOld
  case unknownSession
}

/// The open sessions. Their number is limited, in total and for each owner, so that one owner cannot evict all sessions
/// of others. The table depends only on the applied entries, so it is equal on all replicas.
struct SessionHeaderTable: Sendable {
  private(set) var headers: [SessionID: SessionHeader] = [:]
  private var byOwner: [[UInt8]: Set<SessionID>] = [:]
  private let countMax: Int
  private let sessionsPerOwnerMax: Int
  /// One item for each use, in order of log index. Items that are not a session's last use are skipped.
  private(set) var useLog: [(index: LogIndex, session: SessionID)] = []
  private var useLogStart = 0

  init(countMax: Int, ownerCountMax: Int, headers: [SessionID: SessionHeader] = [:]) {
    self.countMax = max(countMax, 1)
    self.sessionsPerOwnerMax = max(ownerCountMax, 1)
    self.headers = headers
    for (session, header) in headers { self.byOwner[header.owner, default: []].insert(session) }
    // If one entry used several sessions, their identifiers decide the order, so that it is equal on all replicas.
    self.useLog = headers.map { ($0.value.lastUsed, $0.key) }.sorted { Self.isUsedEarlier($0, $1) }
  }

  subscript(_ session: SessionID) -> SessionHeader? { self.headers[session] }

  /// Opens a session, and returns the sessions that were evicted for it.
  mutating func openEvictingOldest(_ opening: Change.SessionOpening, at index: LogIndex) -> [SessionID] {
    guard self.headers[opening.session] == nil else { return [] }
    var evicted: [SessionID] = []
    while let own = self.byOwner[opening.owner], own.count >= self.sessionsPerOwnerMax,
      let oldest = self.leastRecentlyUsed(of: own)
    {
      self.remove(oldest)
      evicted.append(oldest)
    }
    while self.headers.count >= self.countMax, let oldest = self.leastRecentlyUsed() {
      self.remove(oldest)
      evicted.append(oldest)
    }
    self.byOwner[opening.owner, default: []].insert(opening.session)
    self.headers[opening.session] = SessionHeader(
      owner: opening.owner, openedAt: opening.openedAt, highest: 0, lastUsed: index)
    self.noteUse(of: opening.session, at: index)
    return evicted
  }

  mutating func apply(_ operation: Change.Operation, at index: LogIndex) {
    guard var header = self.headers[operation.session] else { return }
    header.highestSequence = max(header.highestSequence, operation.sequence)
    let isNewUse: Bool = header.lastUsed != index
    header.lastUsed = index
    self.headers[operation.session] = header
    if isNewUse { self.noteUse(of: operation.session, at: index) }
  }

  private mutating func remove(_ session: SessionID) {
    guard let header = self.headers.removeValue(forKey: session) else { return }
    self.byOwner[header.owner]?.remove(session)
    if self.byOwner[header.owner]?.isEmpty == true { self.byOwner[header.owner] = nil }
  }

  private func leastRecentlyUsed(of sessions: Set<SessionID>) -> SessionID? {
    let uses = sessions.compactMap { session in self.headers[session].map { (index: $0.lastUsed, session: session) } }
    return uses.min { Self.isUsedEarlier($0, $1) }?.session
  }

  private mutating func leastRecentlyUsed() -> SessionID? {
    while self.useLogStart < self.useLog.count {
      let first = self.useLog[self.useLogStart]
      if self.headers[first.session]?.lastUsed == first.index {
        // Of the sessions that one entry used last, take the lowest, regardless of the order of its operations.
        var lowest = first.session
        var next = self.useLogStart + 1
        while next < self.useLog.count, self.useLog[next].index == first.index {
          let other = self.useLog[next].session
          if self.headers[other]?.lastUsed == first.index, Self.isLower(other, lowest) { lowest = other }
          next += 1
        }
        return lowest
      }
      self.useLogStart += 1
    }
    return nil
  }

  /// Logs a use that the session's header already has. Drops the outdated items when they outnumber the sessions.
  private mutating func noteUse(of session: SessionID, at index: LogIndex) {
    self.useLog.append((index, session))
    guard self.useLog.count > 2 * self.headers.count + 1_024 else { return }
    self.useLog = self.useLog[self.useLogStart...].filter { self.headers[$0.session]?.lastUsed == $0.index }
    self.useLogStart = 0
  }

  private static func isUsedEarlier(
    _ left: (index: LogIndex, session: SessionID), _ right: (index: LogIndex, session: SessionID)
  ) -> Bool {
    left.index == right.index ? self.isLower(left.session, right.session) : left.index < right.index
  }

  private static func isLower(_ left: SessionID, _ right: SessionID) -> Bool {
    (left.high, left.low) < (right.high, right.low)
  }
}
