// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// The locks on one file, as the cluster stores them.
///
/// A holder has at most one kind of lock on each byte: a new request replaces its earlier locks there, like the locks
/// of open files in Linux (fcntl_locking(2), F_OFD_SETLK).
struct FileLocks: Hashable, Sendable {
  struct Grant: Hashable, Sendable {
    var holder: LockHolder
    var kind: LockKind
    var range: Range<UInt64>
  }

  /// The fencing token and the principal of a holder of locks on this file.
  struct TokenAndOwner: Hashable, Sendable {
    /// The token of the holder's last request that has added or strengthened a lock.
    var token: UInt64
    var owner: TreePath
  }

  /// Sorted by holder and range. The ranges of one holder do not overlap.
  private(set) var grants: [Grant] = []
  private(set) var holdings: [LockHolder: TokenAndOwner] = [:]

  init() {}

  var isEmpty: Bool { self.grants.isEmpty }

  /// A lock of another holder that excludes this request, or nil.
  func conflict(with request: LockRequest) -> Grant? {
    guard let kind = request.kind else { return nil }
    return self.grants.first { grant in
      grant.holder != request.holder && grant.kind.excludes(kind) && grant.range.overlaps(request.range)
    }
  }

  /// The holder's token, if the request neither adds nor strengthens a lock; otherwise nil.
  func token(covering request: LockRequest) -> UInt64? {
    var missing: RangeSet<UInt64> = RangeSet(request.range)
    for grant in self.grants
    where grant.holder == request.holder && (grant.kind == .exclusive || request.kind != .exclusive) {
      missing.remove(contentsOf: grant.range)
    }
    return missing.isEmpty ? self.holdings[request.holder]?.token : nil
  }

  /// The holder that has this token and an exclusive lock, or nil.
  func exclusiveHolder(of token: UInt64) -> LockHolder? {
    self.grants.first { $0.kind == .exclusive && self.holdings[$0.holder]?.token == token }?.holder
  }

  /// Applies a request, ignoring the locks of other holders.
  ///
  /// - Parameter token: the holder's new token. Unused if the request releases a lock.
  mutating func set(_ request: LockRequest, token: UInt64) {
    var own: [Grant] = []
    self.grants.removeAll { grant in
      guard grant.holder == request.holder else { return false }
      own.append(grant)
      return true
    }
    var rest: [Grant] = []
    for grant in own {
      let (start, end) = (grant.range.lowerBound, grant.range.upperBound)
      guard grant.range.overlaps(request.range) else {
        rest.append(grant)
        continue
      }
      for part in [(start, request.range.lowerBound), (request.range.upperBound, end)] where part.0 < part.1 {
        rest.append(Grant(holder: grant.holder, kind: grant.kind, range: part.0..<part.1))
      }
    }
    if let kind = request.kind {
      rest.append(Grant(holder: request.holder, kind: kind, range: request.range))
      self.holdings[request.holder] = TokenAndOwner(token: token, owner: request.owner)
    }
    self.grants += Self.mergingAdjacent(rest)
    self.grants.sort { ($0.holder, $0.range.lowerBound) < ($1.holder, $1.range.lowerBound) }
    if rest.isEmpty { self.holdings[request.holder] = nil }
  }

  /// Joins adjacent ranges of the same kind, to store as few as possible.
  private static func mergingAdjacent(_ grants: [Grant]) -> [Grant] {
    var joined: [Grant] = []
    for grant in grants.sorted(by: { $0.range.lowerBound < $1.range.lowerBound }) {
      if let last = joined.last, last.kind == grant.kind, last.range.upperBound == grant.range.lowerBound {
        joined[joined.count - 1].range = last.range.lowerBound..<grant.range.upperBound
      } else {
        joined.append(grant)
      }
    }
    return joined
  }

  /// Transfers all locks of a holder to another one, which must not have any.
  mutating func handOver(from former: LockHolder, to holder: LockHolder) {
    self.holdings[holder] = self.holdings.removeValue(forKey: former)
    for index in self.grants.indices where self.grants[index].holder == former { self.grants[index].holder = holder }
    self.grants.sort { ($0.holder, $0.range.lowerBound) < ($1.holder, $1.range.lowerBound) }
  }

  /// Removes the locks that a holder has. Its requests that wait for a lock stay in ``LeaderLockTable``.
  mutating func removeLocks(of holder: LockHolder) {
    self.grants.removeAll { $0.holder == holder }
    self.holdings[holder] = nil
  }

  /// The number of ranges that one principal has locked, and approximately their share of ``bytes``.
  func size(of owner: TreePath) -> (rangeCount: Int, byteCount: Int) {
    let holders = self.holdings.filter { $0.value.owner == owner }
    let count = self.grants.count { holders[$0.holder] != nil }
    return (count, holders.count * (Self.holderByteCount + owner.bytes.count) + count * Self.grantByteCount)
  }

  // MARK: Bytes

  /// The size of a holder in ``bytes``, with counts, but without its owner's path.
  private static let holderByteCount = LockHolder.byteCount + 20
  private static let grantByteCount = 17
  private static let encodingLabel = "blocktree/locks"

  /// The encoded locks; empty if there are none.
  var bytes: [UInt8] {
    if self.isEmpty { return [] }
    var writer = CanonicalWriter(label: Self.encodingLabel)
    writer.write(count: self.holdings.count)
    var rest = self.grants[...]
    for (holder, holding) in self.holdings.sorted(by: { $0.key < $1.key }) {
      writer.write(bytes: holder.bytes)
      writer.write(holding.token)
      writer.write(bytes: holding.owner.bytes)
      // Grants are sorted by holder, too, so the grants of this holder come next.
      let own = rest.prefix { $0.holder == holder }
      rest = rest.dropFirst(own.count)
      writer.write(count: own.count)
      for grant in own {
        writer.write(grant.kind.rawValue)
        writer.write(grant.range.lowerBound)
        writer.write(grant.range.upperBound)
      }
    }
    return writer.bytes
  }

  /// Decodes `bytes`; returns nil if malformed.
  init?(bytes: [UInt8]) {
    if bytes.isEmpty { return }
    do {
      var reader = try CanonicalReader(bytes, label: Self.encodingLabel)
      // Each holder takes at least one byte, so a higher count is wrong.
      for _ in 0..<(try reader.count(max: bytes.count)) {
        guard let holder = LockHolder(bytes: try reader.bytes(countMax: LockHolder.byteCount)) else { return nil }
        let token: UInt64 = try reader.integer()
        let owner = try TreePath(parsing: try reader.bytes(countMax: TreePath.byteCountMax))
        guard self.holdings.updateValue(TokenAndOwner(token: token, owner: owner), forKey: holder) == nil else {
          return nil
        }
        for _ in 0..<(try reader.count(max: bytes.count)) {
          guard let kind = LockKind(rawValue: try reader.integer()) else { return nil }
          let (start, end): (UInt64, UInt64) = (try reader.integer(), try reader.integer())
          guard start < end else { return nil }
          self.grants.append(Grant(holder: holder, kind: kind, range: start..<end))
        }
      }
      try reader.requireAtEnd()
    } catch {
      return nil
    }
  }
}
