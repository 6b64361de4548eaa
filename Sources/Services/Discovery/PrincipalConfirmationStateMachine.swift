// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The confirmations of principals whose credential files other clusters store. It decides whether a principal is
/// confirmed, and when to start a *lookup*, which reads its credential file. It makes no calls, and has no clock: times
/// are nanoseconds on a clock that never goes back.
///
/// Requests for one path share one lookup. Its result is valid for a lifetime. If the principal is used in the second
/// half of it, another lookup runs in the background, so that active principals never wait. If no process can answer
/// the lookups, a confirmation still ends with its lifetime.
package struct PrincipalConfirmationStateMachine<Waiter: Sendable>: Sendable {
  package typealias Time = Int64
  package typealias WaiterID = UInt64
  package typealias Limits = PrincipalConfirmationLimits
  package typealias Outcome = CredentialLookupOutcome

  package enum RequestResult: Hashable, Sendable {
    case now(ConfirmationStatus)
    /// The waiter gets the status later. If `asks` is true, the caller must start the lookup; otherwise one is running.
    case wait(asks: Bool)
    /// The principal is confirmed. The caller must start a lookup, for later requests.
    case confirmedNeedsRefresh
  }

  private struct CachedConfirmation {
    var keyID: Digest32
    var confirmedAt: Time
    var until: Time
    /// The time from which a use of the principal starts another lookup.
    var refreshAt: Time
  }

  private struct PrincipalEntry {
    /// The last confirmation, which may have expired.
    var known: CachedConfirmation?
    /// The last negative result, which may have expired: the file does not exist, or no process could answer. In the
    /// second case, `known` may still be valid.
    var refusal: (standing: ConfirmationStatus, until: Time)?
    var isLookupRunning = false
    var waiters: [WaiterID: (keyID: Digest32, waiter: Waiter)] = [:]
    var lastUsedAt: Time
  }

  /// The number of entries and running lookups for one `cachePartition(of:)`.
  private struct CachePartitionCounts {
    var count = 0
    var runningLookupCount = 0
  }

  private let limits: Limits
  private let home: TreePath
  private var entries: [TreePath: PrincipalEntry] = [:]
  private var countsByCachePartition: [TreePath: CachePartitionCounts] = [:]
  /// The number of running lookups.
  package private(set) var runningLookupCount = 0

  /// - Parameter home: the directory that this process's cluster serves.
  package init(_ limits: Limits = Limits(), home: TreePath = .root) {
    self.limits = limits
    self.home = home
  }

  /// The number of cached principals.
  package var count: Int { self.entries.count }

  /// Returns the status of a principal, if it is known. For `wait`, the waiter is stored until `finishLookup` or
  /// `removeWaiter` returns it.
  package mutating func requestStatus(
    _ path: TreePath, _ keyID: Digest32, _ id: WaiterID, _ waiter: Waiter, now: Time
  ) -> RequestResult {
    self.entries[path]?.lastUsedAt = now
    if let standing = self.cachedStatus(path, keyID, now: now) {
      guard standing == .confirmed, self.isRefreshDue(path, now: now) else { return .now(standing) }
      self.markLookupRunning(path)
      return .confirmedNeedsRefresh
    }
    let asks = self.entries[path]?.isLookupRunning != true
    // Check this before making room: a refused request must not evict confirmed principals.
    guard !asks || self.isBelowLookupLimit(path) else { return .now(.busy) }
    if let entry = self.entries[path] {
      guard entry.waiters.count < Limits.waitersPerLookupMax else { return .now(.busy) }
    } else {
      guard self.makeRoom(for: path) else { return .now(.busy) }
      self.add(PrincipalEntry(lastUsedAt: now), at: path)
    }
    if asks { self.markLookupRunning(path) }
    self.entries[path]?.waiters[id] = (keyID, waiter)
    return .wait(asks: asks)
  }

  /// Records that a principal has an open connection. Returns whether the caller must start a lookup. The connection
  /// does not wait for its result.
  package mutating func claimDueLookup(_ path: TreePath, _ keyID: Digest32, now: Time) -> Bool {
    self.entries[path]?.lastUsedAt = now
    if let standing = self.cachedStatus(path, keyID, now: now) {
      guard standing == .confirmed, self.isRefreshDue(path, now: now) else { return false }
    } else {
      guard self.isBelowLookupLimit(path) else { return false }
      if self.entries[path] == nil {
        guard self.makeRoom(for: path) else { return false }
        self.add(PrincipalEntry(lastUsedAt: now), at: path)
      }
      guard self.entries[path]?.isLookupRunning == false else { return false }
    }
    self.markLookupRunning(path)
    return true
  }

  /// Returns the cached status of a principal; nil when there is none, or it has expired.
  package func cachedStatus(_ path: TreePath, _ keyID: Digest32, now: Time) -> ConfirmationStatus? {
    guard let entry = self.entries[path] else { return nil }
    if let known = entry.known, now < known.until {
      if known.keyID == keyID { return .confirmed }
      // The file may have been replaced just now, so an older answer must not refuse a new key.
      if now < known.confirmedAt + self.limits.negativeLifetime { return .refused }
      return nil
    }
    if let refusal = entry.refusal, now < refusal.until { return refusal.standing }
    return nil
  }

  /// Returns whether the open connections of a principal must be closed: it was refused, or its confirmation has
  /// expired, and the last lookup has failed or none is running.
  package func mustDisconnect(_ path: TreePath, _ keyID: Digest32, now: Time) -> Bool {
    guard let entry = self.entries[path] else { return false }
    switch self.cachedStatus(path, keyID, now: now) {
    case .confirmed?: return false
    case .refused?: return true
    case .unreachable?, .busy?, nil:
      // A new principal has no confirmation yet: its first lookup may still be running.
      guard let known = entry.known, known.until <= now else { return false }
      // An inactive principal's confirmation may have expired. Keep its connection until the running lookup has failed.
      return !entry.isLookupRunning || entry.refusal != nil
    }
  }

  /// Records the result of a lookup. Returns the waiters, with the status for each.
  package mutating func finishLookup(
    _ path: TreePath, _ outcome: Outcome, now: Time
  ) -> [(waiter: Waiter, standing: ConfirmationStatus)] {
    guard var entry = self.entries[path], entry.isLookupRunning else { return [] }
    entry.isLookupRunning = false
    self.runningLookupCount -= 1
    if let part = self.cachePartition(of: path) { self.countsByCachePartition[part]?.runningLookupCount -= 1 }
    switch outcome {
    case .found(let keyID, let lifetime):
      let lifetime = max(0, min(lifetime, self.limits.lifetimeMax))
      entry.known = CachedConfirmation(
        keyID: keyID, confirmedAt: now, until: now + lifetime, refreshAt: now + lifetime / 2)
      entry.refusal = nil
    case .absent:
      entry.known = nil
      entry.refusal = (.refused, now + self.limits.negativeLifetime)
    case .unreachable:
      entry.refusal = (.unreachable, now + self.limits.negativeLifetime)
      // Ask again soon, while the confirmation is still valid.
      entry.known?.refreshAt = now + self.limits.negativeLifetime
    }
    let waiters = entry.waiters.values
    entry.waiters = [:]
    self.entries[path] = entry
    return waiters.map { keyID, waiter in
      let standing: ConfirmationStatus =
        switch outcome {
        case .found(let found, _): found == keyID ? .confirmed : .refused
        case .absent: .refused
        case .unreachable: .unreachable
        }
      return (waiter, standing)
    }
  }

  /// Removes a waiter that has no answer yet.
  package mutating func removeWaiter(_ path: TreePath, _ id: WaiterID) -> Waiter? {
    self.entries[path]?.waiters.removeValue(forKey: id)?.waiter
  }

  /// Removes and returns all waiters, because no more answers will come.
  package mutating func stop() -> [Waiter] {
    let waiters = self.entries.values.flatMap { $0.waiters.values.map(\.waiter) }
    self.entries = [:]
    self.countsByCachePartition = [:]
    self.runningLookupCount = 0
    return waiters
  }

  private func isRefreshDue(_ path: TreePath, now: Time) -> Bool {
    guard let entry = self.entries[path], let known = entry.known, !entry.isLookupRunning else { return false }
    return now >= known.refreshAt && self.isBelowLookupLimit(path)
  }

  private mutating func markLookupRunning(_ path: TreePath) {
    self.entries[path]?.isLookupRunning = true
    self.runningLookupCount += 1
    if let part = self.cachePartition(of: path) { self.countsByCachePartition[part]?.runningLookupCount += 1 }
  }

  // MARK: Limits

  /// Whether another lookup may start now.
  private func isBelowLookupLimit(_ path: TreePath) -> Bool {
    guard self.runningLookupCount < self.limits.concurrentLookupsMax else { return false }
    guard let part = self.cachePartition(of: path).flatMap({ self.countsByCachePartition[$0] }) else { return true }
    return part.runningLookupCount < self.limits.concurrentLookupsMax / 2
  }

  /// The part of the tree that a principal belongs to: a directory directly below the root or the home. Each part may
  /// use at most half of the room, so that principals certified below one directory cannot crowd out the rest. Nil for
  /// principals that are not that deep.
  private func cachePartition(of path: TreePath) -> TreePath? {
    let depth = self.home.isAncestor(of: path) ? self.home.depth + 1 : 1
    return path.depth > depth ? path.prefix(depth: depth) : nil
  }

  private mutating func add(_ entry: PrincipalEntry, at path: TreePath) {
    self.entries[path] = entry
    if let part = self.cachePartition(of: path) {
      self.countsByCachePartition[part, default: CachePartitionCounts()].count += 1
    }
  }

  /// Makes room for another principal if the cache is full. Returns false if that is not possible.
  ///
  /// Removes the least recently used principals, several at a time, so that the search is cheap on average. Principals
  /// with a running lookup stay. If the new principal's part of the tree has filled its half, removes only principals
  /// of that part.
  private mutating func makeRoom(for path: TreePath) -> Bool {
    let part = self.cachePartition(of: path)
    let isPartFull =
      part.flatMap { self.countsByCachePartition[$0] }.map { $0.count >= self.limits.principalsMax / 2 } ?? false
    guard isPartFull || self.entries.count >= self.limits.principalsMax else { return true }
    let idle = self.entries.filter {
      !$0.value.isLookupRunning && (!isPartFull || self.cachePartition(of: $0.key) == part)
    }
    .sorted { ($0.value.lastUsedAt, $0.key) < ($1.value.lastUsedAt, $1.key) }
    for (path, _) in idle.prefix(max(1, self.limits.principalsMax / 16)) {
      self.entries[path] = nil
      guard let part = self.cachePartition(of: path) else { continue }
      self.countsByCachePartition[part]?.count -= 1
      if self.countsByCachePartition[part]?.count == 0 { self.countsByCachePartition[part] = nil }
    }
    return !idle.isEmpty
  }
}

package struct PrincipalConfirmationLimits: Hashable, Sendable {
  /// The longest time for which a confirmation is valid, in nanoseconds. The answering cluster may set a shorter one.
  package var lifetimeMax: Int64 = 30_000_000_000
  /// How long a negative result is valid, in nanoseconds: the credential does not exist, or no process could answer.
  package var negativeLifetime: Int64 = 2_000_000_000
  /// The maximum number of cached principals.
  package var principalsMax = 4_096
  /// The maximum number of concurrent lookups.
  package var concurrentLookupsMax = 256
  /// The maximum number of requests that wait for one lookup.
  static let waitersPerLookupMax = 1_024

  package init() {}
}

/// The result of reading a principal's credential file.
package enum CredentialLookupOutcome: Hashable, Sendable {
  /// The credential file at the path has this key. The result is valid for this many nanoseconds.
  case found(keyID: Digest32, lifetime: Int64)
  /// The credential file does not exist, or does not verify.
  case absent
  /// No process that can answer was reached.
  case unreachable
}

/// Whether a principal may call.
package enum ConfirmationStatus: Hashable, Sendable {
  case confirmed
  /// No credential file at the path has this key.
  case refused
  /// No process that can answer was reached, so the status is unknown.
  case unreachable
  /// Too many credential files are being read. The caller can retry.
  case busy
}
