// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import FoundationEssentials
private import Support
internal import Trust

/// The locks of file managers (RFC 4918, 6 and 7). They affect only the changes made through this server. The
/// domain's own locks belong to open files, which WebDAV does not have.
package final class DAVLocks: Sendable {
  package struct Lock: Hashable, Sendable {
    package let token: String
    package let path: WebPath
    /// Whether the lock includes everything below the path.
    package let isDeep: Bool
    package let isShared: Bool
    /// The client's description of the lock's owner, as XML.
    package let owner: String
    /// The login that has taken the lock. Other logins can see the token, but cannot use it.
    let holder: String?
    package var end: ContinuousClock.Instant

    func covers(_ path: WebPath) -> Bool { self.isDeep ? path.isAtOrBelow(self.path) : path == self.path }
  }

  /// A change to a file. No client can lock the file before the change ends.
  package final class Change: Sendable {
    let path: WebPath
    /// Whether the name is made, replaced or removed. That also changes its directory, and everything below it.
    fileprivate let changesName: Bool

    package init(to path: WebPath, changesName: Bool = false) { (self.path, self.changesName) = (path, changesName) }

    fileprivate func covers(_ path: WebPath) -> Bool {
      self.changesName ? path.isAtOrBelow(self.path) : path == self.path
    }
  }

  package static let timeoutSecondsMax = 3_600
  private static let countMax = 4_096
  /// The longest description of a lock's owner.
  static let ownerByteCountMax: Int = 2 << 10
  /// The most shared locks that cover one path. A listing repeats them for each file.
  private static let sharedCountMax: Int = 64

  private final class Table: Sendable {
    let locks = Mutex<[Lock]>([])
    /// Code that needs both acquires this mutex before that of the locks.
    let changes = Mutex<[Change]>([])
  }

  private let table: Table
  private let holder: String?
  /// Finds the client of a holder, unless its login was removed.
  let clientOfLogin: (@Sendable (String) -> Client?)?

  package init() { (self.table, self.holder, self.clientOfLogin) = (Table(), nil, nil) }

  /// The locks of `other`, as one login uses them.
  package init(sharing other: DAVLocks, holder: String, clientOfLogin: (@Sendable (String) -> Client?)? = nil) {
    (self.table, self.holder, self.clientOfLogin) = (other.table, holder, clientOfLogin)
  }

  /// The locks of other logins that can prevent a change at a path.
  func foreignLocks(affecting path: WebPath) -> [Lock] {
    self.table.locks.withLock { locks in
      locks.filter {
        $0.holder != self.holder && ($0.covers(path) || $0.path.isAtOrBelow(path) || $0.path == path.parent)
      }
    }
  }

  /// Removes the lock of any holder.
  func revoke(_ lock: Lock) { self.table.locks.withLock { $0.removeAll { $0.token == lock.token } } }

  private func holds(_ lock: Lock, with tokens: [String]) -> Bool {
    lock.holder == self.holder && tokens.contains(lock.token)
  }

  private func hasRoom(among locks: [Lock]) -> Bool {
    FairShare(limit: Self.countMax).allows(
      own: locks.count { $0.holder == self.holder }, used: locks.count, mayUseReserve: self.holder == nil)
  }

  /// The current locks that cover a path.
  package func covering(_ path: WebPath, now: ContinuousClock.Instant = .now) -> [Lock] {
    self.table.locks.withLock { locks in
      locks.removeAll { $0.end <= now }
      return locks.filter { $0.covers(path) }
    }
  }

  /// Locks a path; nil if another lock conflicts, a file is being changed there, or the limit is reached.
  package func acquire(
    _ path: WebPath, isDeep: Bool, isShared: Bool, owner: String, seconds: Int, now: ContinuousClock.Instant = .now
  ) -> Lock? {
    self.table.changes.withLock { changes in
      if changes.contains(where: { $0.covers(path) || isDeep && $0.path.isAtOrBelow(path) }) { return nil }
      return self.add(path, isDeep: isDeep, isShared: isShared, owner: owner, seconds: seconds, now: now)
    }
  }

  private func add(
    _ path: WebPath, isDeep: Bool, isShared: Bool, owner: String, seconds: Int, now: ContinuousClock.Instant
  ) -> Lock? {
    self.table.locks.withLock { locks in
      locks.removeAll { $0.end <= now }
      let others = locks.filter { $0.covers(path) || isDeep && $0.path.isAtOrBelow(path) }
      let canShare: Bool = isShared && others.count < Self.sharedCountMax && others.allSatisfy(\.isShared)
      guard self.hasRoom(among: locks), others.isEmpty || canShare else { return nil }
      let lock = Lock(
        token: "urn:uuid:\(UUID().uuidString.lowercased())", path: path, isDeep: isDeep, isShared: isShared,
        owner: owner,
        holder: self.holder, end: now + .seconds(Self.clampedTimeout(seconds)))
      locks.append(lock)
      return lock
    }
  }

  /// Extends one of the locks with these tokens; nil if none of them covers the path.
  package func refresh(
    _ tokens: [String], on path: WebPath, seconds: Int, now: ContinuousClock.Instant = .now
  ) -> Lock? {
    self.table.locks.withLock { locks in
      locks.removeAll { $0.end <= now }
      guard let index = locks.firstIndex(where: { self.holds($0, with: tokens) && $0.covers(path) }) else { return nil }
      locks[index].end = now + .seconds(Self.clampedTimeout(seconds))
      return locks[index]
    }
  }

  package func release(_ token: String, on path: WebPath) -> Bool {
    self.table.locks.withLock { locks in
      guard let index = locks.firstIndex(where: { self.holds($0, with: [token]) && $0.covers(path) }) else {
        return false
      }
      locks.remove(at: index)
      return true
    }
  }

  /// Removes the locks at and below a path that no longer exists.
  package func removeLocks(atOrBelow path: WebPath) {
    self.table.locks.withLock { $0.removeAll { $0.path.isAtOrBelow(path) } }
  }

  /// Whether a client with these tokens may change a path.
  ///
  /// - Parameter isDeep: whether everything below changes, too.
  package func allowsChange(
    _ tokens: [String], to path: WebPath, isDeep: Bool = false, now: ContinuousClock.Instant = .now
  ) -> Bool {
    self.table.locks.withLock { locks in
      locks.removeAll { $0.end <= now }
      let concerned = locks.filter { $0.covers(path) || isDeep && $0.path.isAtOrBelow(path) }
      // Of several shared locks on the same path, the client needs only one.
      return Dictionary(grouping: concerned, by: \.path).values.allSatisfy { group in
        group.contains { self.holds($0, with: tokens) }
      }
    }
  }

  func allows(_ change: Change, with tokens: [String], now: ContinuousClock.Instant = .now) -> Bool {
    guard self.allowsChange(tokens, to: change.path, isDeep: change.changesName, now: now) else { return false }
    guard change.changesName, let parent = change.path.parent else { return true }
    return self.allowsChange(tokens, to: parent, now: now)
  }

  /// Begins a change; false if another client has locked the path. Call ``end(_:)`` in either case.
  package func begin(_ change: Change, with tokens: [String], now: ContinuousClock.Instant = .now) -> Bool {
    self.table.changes.withLock { changes in
      guard self.allows(change, with: tokens, now: now) else { return false }
      changes.append(change)
      return true
    }
  }

  /// Whether an earlier change that still runs concerns the same name in another Unicode form.
  package func isChangingOtherForm(before change: Change) -> Bool {
    self.table.changes.withLock { changes in
      changes.prefix { $0 !== change }.contains {
        // Strings are equal in any Unicode form, and paths only with the same bytes.
        $0.path.name == change.path.name && $0.path.parent == change.path.parent && $0.path != change.path
      }
    }
  }

  package func end(_ change: Change) { self.table.changes.withLock { $0.removeAll { $0 === change } } }

  private static func clampedTimeout(_ seconds: Int) -> Int { min(max(seconds, 1), Self.timeoutSecondsMax) }
}
