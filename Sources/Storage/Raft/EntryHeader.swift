// SPDX-License-Identifier: Apache-2.0

/// The header of a log entry. The driver keeps the payload, by index and term.
///
/// Index and term identify an entry uniquely in the whole cluster (dissertation, 3.5), so they are a suitable key for a
/// cache.
public struct EntryHeader: Hashable, Sendable {
  public enum Kind: Hashable, Sendable {
    /// A command for the state machine.
    case command
    /// A leader's first entry, which commits the entries that it found (dissertation, 3.6.2). Does not change the state
    /// machine.
    case noop
    /// Takes effect when it is appended, not only when it is committed (dissertation, 4.1).
    case membership(Membership)
  }

  public var term: Term
  public var kind: Kind
  /// Approximate size of the payload, for the limits of ``ReplicaConfiguration``; zero unless the entry is a command.
  /// Another leader may count it differently.
  public var byteCount: Int

  public init(term: Term, kind: Kind, byteCount: Int = 0) {
    self.term = term
    self.kind = kind
    self.byteCount = byteCount
  }
}
