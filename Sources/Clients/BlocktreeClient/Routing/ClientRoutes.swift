// SPDX-License-Identifier: Apache-2.0

package import Routes
internal import Transport
package import Trust

/// The directories with their own processes that a client knows, and how long each entry is valid. Does no I/O.
///
/// A path is served by the deepest known directory at or above it. Entries from the profile never expire. Those from
/// redirects are in a `RouteTrie` with their lifetimes. The entries only say that a directory has processes; the
/// processes themselves are in its `ClusterCaller`.
package struct ClientRoutes: Sendable {
  package typealias Instant = RouteTime

  /// Memory for entries from redirects, enough for about 250 directories. The least recently used ones go first.
  package static let byteCountMax = 256 << 10
  /// How long an expired route stays in use if no cluster above can be asked about it.
  package static let expiredRouteLifetime: Duration = .seconds(5)

  /// Key in the trie for a directory with processes of its own. Expires with the redirect.
  private static let expiringRouteKey = Service.queryRouteKey
  /// Key for a directory that has or had processes of its own. Never expires: they may be the only ones left to ask.
  private static let neverExpiringRouteKey: Service? = nil

  /// Directories from the profile, in its order.
  private var profileDirectories: [TreePath] = []
  /// Directories from the profile that count as expired, until a redirect leads to them again.
  private var withdrawn: Set<TreePath> = []
  private var trie: RouteTrie
  /// Whether the trie may contain entries. Clients of a single cluster save the search.
  private var hasLearned = false

  package init(_ directories: [TreePath]) {
    let limits = RouteLimits(byteCountMax: Self.byteCountMax, lifetimeMax: Redirection.lifetimeMax)
    self.trie = RouteTrie(limits: limits)
    for directory in directories where !self.profileDirectories.contains(directory) {
      self.profileDirectories.append(directory)
    }
  }

  /// Memory used for entries from redirects, in bytes.
  package var byteCount: Int { self.trie.byteCount }

  /// The directory for calls that do not concern a path.
  package var directoryForPathlessCalls: TreePath { self.profileDirectories.first ?? .root }

  package func contains(_ directory: TreePath) -> Bool {
    // These entries never expire, so any time will do.
    self.profileDirectories.contains(directory)
      || self.trie.scopes(Self.neverExpiringRouteKey, towards: directory, now: RouteTime(nanoseconds: 0)).first
        == directory
  }

  package var permanentCount: Int { self.profileDirectories.count }

  package func isPermanent(_ directory: TreePath) -> Bool { self.profileDirectories.contains(directory) }

  /// The known directories at or above a path, deepest first: valid ones and expired ones. Withdrawn ones are last.
  package func directories(above path: TreePath, _ now: Instant) -> (fresh: [TreePath], expired: [TreePath]) {
    var known: (fresh: [TreePath], expired: [TreePath]) = self.directoriesWithWithdrawn(above: path, now)
    if self.withdrawn.isEmpty { return known }
    known.expired += known.fresh.filter(self.withdrawn.contains)
    known.fresh.removeAll(where: self.withdrawn.contains)
    return known
  }

  private func directoriesWithWithdrawn(
    above path: TreePath, _ now: Instant
  ) -> (fresh: [TreePath], expired: [TreePath]) {
    let profileDirectories = self.profileDirectories.filter { $0.isSameOrAncestor(of: path) }
    if !self.hasLearned { return (profileDirectories.sorted { $0.depth > $1.depth }, []) }
    let believed = self.trie.scopes(Self.expiringRouteKey, towards: path, now: now).filter {
      !profileDirectories.contains($0)
    }
    let fresh = (profileDirectories + believed).sorted { $0.depth > $1.depth }
    return (fresh, self.trie.scopes(Self.neverExpiringRouteKey, towards: path, now: now).filter { !fresh.contains($0) })
  }

  /// Directories from the profile that are not at or above a path, those closest to the root first: they know the
  /// clusters above them.
  package func profileDirectoriesElsewhere(than path: TreePath) -> [TreePath] {
    let others = self.profileDirectories.enumerated().filter { !$0.element.isSameOrAncestor(of: path) }
    return others.sorted { ($0.element.depth, $0.offset) < ($1.element.depth, $1.offset) }.map(\.element)
  }

  /// Notes that the directory's processes serve everything below it.
  package mutating func learn(_ directory: TreePath, for lifetime: Duration, _ now: Instant) {
    self.withdrawn.remove(directory)
    guard !self.profileDirectories.contains(directory) else { return }
    self.hasLearned = true
    let mark = [KnownProcess(path: directory, addresses: [])]
    self.trie.insert(Route(processes: mark, expiry: .never), for: Self.neverExpiringRouteKey, at: directory, now: now)
    self.trie.insert(
      Route(processes: mark, expiry: now + lifetime), for: Self.expiringRouteKey, at: directory, now: now)
  }

  package mutating func markRecentlyUsed(_ directory: TreePath, _ now: Instant) {
    guard self.hasLearned else { return }
    _ = self.trie.exact(Self.neverExpiringRouteKey, at: directory, now: now)
    _ = self.trie.exact(Self.expiringRouteKey, at: directory, now: now)
  }

  /// Removes a directory that cannot be reached. Entries from the profile stay.
  package mutating func drop(_ directory: TreePath) { self.trie.dropAll(at: directory) }

  /// Removes a directory that the cluster above serves now. An entry from the profile stays as a last resort.
  package mutating func withdraw(_ directory: TreePath) {
    if self.isPermanent(directory) { self.withdrawn.insert(directory) } else { self.drop(directory) }
  }

  /// Corrects an entry from the profile after a process has confirmed its real directory.
  package mutating func correctProfileDirectory(_ directory: TreePath, to other: TreePath) {
    guard let index = self.profileDirectories.firstIndex(of: directory), directory != other else { return }
    if self.profileDirectories.contains(other) {
      self.profileDirectories.remove(at: index)
    } else {
      self.profileDirectories[index] = other
    }
    self.trie.dropAll(at: other)
  }
}
