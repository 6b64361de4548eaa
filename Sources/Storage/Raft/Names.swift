// SPDX-License-Identifier: Apache-2.0

/// A term of leadership. At most one member leads in each term (dissertation, 3.3). Zero is before the first.
public struct Term: RawRepresentable, Hashable, Comparable, Sendable {
  public var rawValue: UInt64
  public init(rawValue: UInt64) { self.rawValue = rawValue }
  public init(_ rawValue: UInt64) { self.rawValue = rawValue }
  public static let zero = Term(0)
  public static func < (left: Term, right: Term) -> Bool { left.rawValue < right.rawValue }

  /// The following term. Cannot overflow, because terms beyond `Limits.termMax` are never accepted.
  package var next: Term { Term(self.rawValue &+ 1) }
}

/// The index of an entry in the log. Counts from 1 without gaps; zero is before the first.
public struct LogIndex: RawRepresentable, Hashable, Comparable, Sendable {
  public var rawValue: UInt64
  public init(rawValue: UInt64) { self.rawValue = rawValue }
  public init(_ rawValue: UInt64) { self.rawValue = rawValue }
  public static let zero = LogIndex(0)
  public static func < (left: LogIndex, right: LogIndex) -> Bool { left.rawValue < right.rawValue }

  /// The index after this one. Cannot overflow, because indexes beyond `Limits.indexMax` are never accepted.
  public var next: LogIndex { LogIndex(self.rawValue &+ 1) }
  /// The index before this one; zero for zero.
  public var previous: LogIndex { LogIndex(self.rawValue == 0 ? 0 : self.rawValue &- 1) }

  /// The number of indexes in `(other, self]`; zero if there are none.
  package func distance(after other: LogIndex) -> Int {
    self > other ? Int(clamping: self.rawValue &- other.rawValue) : 0
  }
}

/// An index in the log, and the term of its entry. Greater means more up to date (dissertation, 3.6.1).
public struct LogPosition: Hashable, Comparable, Sendable {
  public var index: LogIndex
  public var term: Term
  public static let zero = LogPosition(index: .zero, term: .zero)

  public init(index: LogIndex, term: Term) {
    self.index = index
    self.term = term
  }

  public static func < (left: LogPosition, right: LogPosition) -> Bool {
    left.term == right.term ? left.index < right.index : left.term < right.term
  }
}

/// Identifies a member of a cluster. The cluster assigns the number, and must never reuse it for another member.
public struct MemberID: RawRepresentable, Hashable, Comparable, Sendable {
  public var rawValue: UInt64
  public init(rawValue: UInt64) { self.rawValue = rawValue }
  public init(_ rawValue: UInt64) { self.rawValue = rawValue }
  public static func < (left: MemberID, right: MemberID) -> Bool { left.rawValue < right.rawValue }
}

/// The incarnation of a cluster that a message belongs to. A recovery after the loss of a majority increases it.
/// Messages of other incarnations are ignored.
public struct GroupIncarnation: RawRepresentable, Hashable, Sendable {
  public var rawValue: UInt64
  public init(rawValue: UInt64) { self.rawValue = rawValue }
  public init(_ rawValue: UInt64) { self.rawValue = rawValue }
}

/// Identifies a ``Write``. Counts from 1 without gaps, and begins at 1 again when the member restarts.
public struct WriteID: RawRepresentable, Hashable, Comparable, Sendable {
  public var rawValue: UInt64
  public init(rawValue: UInt64) { self.rawValue = rawValue }
  public init(_ rawValue: UInt64) { self.rawValue = rawValue }
  public static func < (left: WriteID, right: WriteID) -> Bool { left.rawValue < right.rawValue }
}

/// Identifies a proposal. Chosen by the driver, and never sent to another member.
public struct ProposalID: RawRepresentable, Hashable, Sendable {
  public var rawValue: UInt64
  public init(rawValue: UInt64) { self.rawValue = rawValue }
  public init(_ rawValue: UInt64) { self.rawValue = rawValue }
}

/// Identifies a read. Chosen by the driver, and never sent to another member.
public struct ReadID: RawRepresentable, Hashable, Sendable {
  public var rawValue: UInt64
  public init(rawValue: UInt64) { self.rawValue = rawValue }
  public init(_ rawValue: UInt64) { self.rawValue = rawValue }
}

/// Counts the heartbeat rounds of one leader in one term.
public struct HeartbeatRound: RawRepresentable, Hashable, Comparable, Sendable {
  public var rawValue: UInt64
  public init(rawValue: UInt64) { self.rawValue = rawValue }
  public init(_ rawValue: UInt64) { self.rawValue = rawValue }
  public static let zero = HeartbeatRound(0)
  public static func < (left: HeartbeatRound, right: HeartbeatRound) -> Bool { left.rawValue < right.rawValue }
}

/// Identifies a follower's question to its leader: which index must it have applied to serve a read?
public struct ReadNonce: RawRepresentable, Hashable, Sendable {
  public var rawValue: UInt64
  public init(rawValue: UInt64) { self.rawValue = rawValue }
  public init(_ rawValue: UInt64) { self.rawValue = rawValue }
}
