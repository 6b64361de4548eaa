// SPDX-License-Identifier: Apache-2.0

package import Trust

/// A directory with whose processes a search can begin.
struct FindStart: Sendable {
  enum Origin: Int, Sendable {
    /// The process's own cluster, which needs no call.
    case here
    /// A learned route that has not expired.
    case memory
    /// A route that a profile or a join package provided. It never expires.
    case given
  }

  let directory: TreePath
  /// Empty for `here`.
  let processes: [KnownProcess]
  let origin: Origin
}

/// All routes that one process or client knows, and the rules by which it learns more.
///
/// A trie holds the routes for queries, and the processes that queries found. In it, `Service.queryRouteKey` stands
/// for the processes that answer queries about a directory. The table also has the processes that were given at the
/// beginning, which never expire: those of the parent cluster, or the starting points of a profile.
///
/// A process first asks the known processes closest to the scope. If there are none, it asks the parent cluster, not
/// the root's. The parent cluster answers for other clusters' directories from its cache, with the remaining lifetime,
/// and refreshes requested routes in the background. So the load on the root's cluster depends on the number of
/// clusters directly below it, not on the total number.
package struct RouteTable: Sendable {
  /// The maximum number of directories with given processes. Further directories are ignored.
  package static let staticRouteCountMax = 64
  /// The maximum number of background searches that run at the same time.
  package static let backgroundLookupCountMax = 64
  /// The maximum number of subtrees for which the table remembers that a search would be useless.
  private static let subtreesStoredByParentMax = 4_096
  /// After this time, a background search that has not ended no longer prevents another one for the same directory.
  package static let runningLookupLifetime = Duration.seconds(5)

  package var trie: RouteTrie
  /// The directory that the process's own cluster serves; nil for a client, which has no cluster.
  package let home: TreePath?
  /// Keyed by directory.
  private var staticRoutes: [TreePath: [KnownProcess]] = [:]
  private var parentHome: TreePath?
  /// The subtrees of running background searches, and until when each prevents another search for the same subtree.
  private var runningLookups: [LookupSubtree: RouteTime] = [:]
  /// The subtrees that the parent cluster stores itself, and until when no search for them begins, because it would be
  /// useless.
  private var subtreesStoredByParent: [LookupSubtree: RouteTime] = [:]

  /// The part of the tree that one background search covers.
  private struct LookupSubtree: Hashable, Sendable {
    /// The first directory on the path to the scope that is not also on the path to `home`. When the scope is above the
    /// home, the scope itself.
    let directory: TreePath
    /// Whether only the directory itself is meant, without the directories below it.
    let isExact: Bool
  }

  package init(home: TreePath? = nil, limits: RouteLimits = RouteLimits()) {
    self.home = home
    self.trie = RouteTrie(limits: limits)
  }

  // MARK: Given routes

  /// Sets the processes that serve a directory, without expiry. An empty list removes the directory. Ignored for new
  /// directories beyond `staticRouteCountMax`.
  package mutating func setStaticRoute(_ processes: [KnownProcess], of directory: TreePath) {
    if processes.isEmpty {
      self.staticRoutes[directory] = nil
    } else if self.staticRoutes[directory] != nil || self.staticRoutes.count < Self.staticRouteCountMax {
      self.staticRoutes[directory] = Array(processes.prefix(Redirect.processCountMax))
    }
  }

  /// Sets the processes of the parent cluster, and the directory that they serve. They answer for directories that are
  /// not at or below `home`.
  package mutating func setParentCluster(_ processes: [KnownProcess], of parentHome: TreePath) {
    self.setStaticRoute(processes, of: parentHome)
    self.parentHome = processes.isEmpty ? nil : parentHome
  }

  /// The processes of the parent cluster, as given.
  package var parentCluster: Redirect? {
    guard let directory = self.parentHome, let processes = self.staticRoutes[directory] else { return nil }
    return Redirect(directory: directory, processes: processes, lifetime: AnswerLifetime.positive)
  }

  // MARK: Cached routes

  /// Returns the cached answer to a query; nil if there is none.
  package mutating func lookUpCache(_ query: FindQuery, now: RouteTime) -> MatchingProcesses? {
    let match =
      switch query.kind {
      case .contained: self.trie.exact(query.service, at: query.scope, now: now)
      case .nearest: self.trie.nearestIfCertain(query.service, at: query.scope, now: now)
      }
    return match.map {
      MatchingProcesses(directory: $0.scope, processes: $0.route.processes, lifetime: $0.route.expiry - now)
    }
  }

  /// Returns the processes where a search for a scope can begin, the best first: those for the longest prefix, except
  /// the root; the parent cluster; those for the root; and all other given ones.
  mutating func starts(towards scope: TreePath, now: RouteTime) -> [FindStart] {
    var starts = self.trie.all(.queryRouteKey, towards: scope, now: now).map {
      FindStart(directory: $0.scope, processes: $0.route.processes, origin: .memory)
    }
    for (directory, processes) in self.staticRoutes {
      starts.append(FindStart(directory: directory, processes: processes, origin: .given))
    }
    if let home = self.home, home.isSameOrAncestor(of: scope) {
      starts.append(FindStart(directory: home, processes: [], origin: .here))
    }
    // Sort completely, because the order of a dictionary is random.
    return starts.sorted { (left: FindStart, right: FindStart) -> Bool in
      let (leftRank, rightRank) = (self.rank(left, towards: scope), self.rank(right, towards: scope))
      return leftRank == rightRank ? left.directory < right.directory : leftRank < rightRank
    }
  }

  /// The order in which a search tries the starting points: the smallest rank first.
  private func rank(_ start: FindStart, towards scope: TreePath) -> (Int, Int, Int) {
    let depth = start.directory.depth
    let origin = start.origin.rawValue
    if depth > 0 && start.directory.isSameOrAncestor(of: scope) { return (0, -depth, origin) }
    if start.directory == self.parentHome && start.origin != .here { return (1, 0, origin) }
    if depth == 0 { return (2, 0, origin) }
    return (3, depth, origin)
  }

  /// Caches which processes answer queries about a directory.
  package mutating func cache(_ redirect: Redirect, now: RouteTime) {
    guard !redirect.processes.isEmpty else { return }
    self.trie.insert(
      Route(processes: redirect.processes, expiry: now + redirect.lifetime), for: .queryRouteKey,
      at: redirect.directory,
      now: now)
  }

  /// Caches the processes that were found, and negative routes for the directories between them and the scope.
  ///
  /// - Parameter top: the highest directory that the answer covers.
  package mutating func cache(_ found: MatchingProcesses, of query: FindQuery, upTo top: TreePath, now: RouteTime) {
    guard !found.mayBeStale else { return }
    let expiry = now + found.lifetime
    if let directory = found.directory {
      self.trie.insert(
        Route(processes: found.processes, expiry: expiry), for: query.service, at: directory, now: now)
    }
    // Insert from the top down, so that the scope itself is inserted last, and evicted last.
    let lowest = query.scope.depth
    let highest = found.directory.map { $0.depth + 1 } ?? top.depth
    guard query.kind == .nearest || found.isEmpty, highest <= lowest else { return }
    for depth in query.kind == .nearest ? highest...lowest : lowest...lowest {
      guard let directory = query.scope.prefix(depth: depth) else { continue }
      self.trie.insert(.negative(until: expiry), for: query.service, at: directory, now: now)
    }
  }

  /// Removes an unreachable process from the cached routes. Static routes keep it.
  package mutating func removeFromRoutes(process: TreePath) {
    self.trie.removeFromRoutes(process: process)
  }

  // MARK: Answering for other clusters

  /// The answer to a query about a scope that is not at or below `home`.
  package struct AnswerAboutOtherCluster: Sendable {
    /// Nil when this process knows no process that could answer.
    package let answer: FindAnswer?
    /// A query to ask in the background, with `ProcessSearch(learning:)`, so that the next caller gets a better answer.
    /// Nil when it is not needed, or is already running.
    package let backgroundQuery: FindQuery?
  }

  /// Answers a query about a scope that is not at or below `home`, from the cache. The answer is a redirect as close to
  /// the scope as known, which may be to the parent cluster. If the caller may read the scope, it can also be a cached
  /// result.
  ///
  /// - Parameter mayRead: whether the caller may read the scope. This process cannot judge that, except that processes
  ///   may read the directories above their own.
  package mutating func answerAboutOtherCluster(_ query: FindQuery, mayRead: Bool, now: RouteTime)
    -> AnswerAboutOtherCluster
  {
    let parent = self.parentCluster.map { FindAnswer.redirect($0) }
    if let home = self.home, query.scope.isSameOrAncestor(of: home) {
      guard mayRead else { return AnswerAboutOtherCluster(answer: parent, backgroundQuery: nil) }
      guard let recalled = self.lookUpCache(query, now: now) else {
        return AnswerAboutOtherCluster(answer: parent, backgroundQuery: self.beginBackgroundLookup(query, now: now))
      }
      // Refresh a negative answer only after it has expired and is requested again.
      let isFresh = recalled.isEmpty || Self.isFresh(recalled.lifetime)
      return AnswerAboutOtherCluster(
        answer: .found(recalled), backgroundQuery: isFresh ? nil : self.beginBackgroundLookup(query, now: now))
    }
    // Learn for any service, because the same processes answer queries for all.
    let backgroundQuery = FindQuery(kind: .contained, service: nil, scope: query.scope)
    guard let match = self.trie.longestPrefixMatch(.queryRouteKey, at: query.scope, now: now), !match.scope.isRoot
    else {
      return AnswerAboutOtherCluster(
        answer: parent, backgroundQuery: self.beginBackgroundLookup(backgroundQuery, now: now))
    }
    let lifetime = match.route.expiry - now
    let redirect = Redirect(directory: match.scope, processes: match.route.processes, lifetime: lifetime)
    return AnswerAboutOtherCluster(
      answer: .redirect(redirect),
      backgroundQuery: Self.isFresh(lifetime) ? nil : self.beginBackgroundLookup(backgroundQuery, now: now)
    )
  }

  private func subtreeBesideHome(of scope: TreePath) -> LookupSubtree {
    var depth = 0
    if let home = self.home {
      while let common = scope.prefix(depth: depth), common.isSameOrAncestor(of: home) { depth += 1 }
    }
    guard let directory = scope.prefix(depth: depth) else { return LookupSubtree(directory: scope, isExact: true) }
    return LookupSubtree(directory: directory, isExact: directory == scope)
  }

  private mutating func beginBackgroundLookup(_ query: FindQuery, now: RouteTime) -> FindQuery? {
    guard self.parentCluster != nil else { return nil }
    let subtree = self.subtreeBesideHome(of: query.scope)
    for until in [self.runningLookups[subtree], self.subtreesStoredByParent[subtree]] {
      if let until, until > now { return nil }
    }
    if self.runningLookups[subtree] == nil && self.runningLookups.count >= Self.backgroundLookupCountMax {
      self.runningLookups = self.runningLookups.filter { $0.value > now }
      guard self.runningLookups.count < Self.backgroundLookupCountMax else { return nil }
    }
    self.runningLookups[subtree] = now + Self.runningLookupLifetime
    return query
  }

  /// - Parameter isOwn: whether the parent cluster answered the query from its own storage. It probably stores the
  ///   neighbouring directories, too, so asking for each would be useless.
  mutating func endBackgroundLookup(_ query: FindQuery, isOwn: Bool, now: RouteTime) {
    let isAboveHome = self.home.map { query.scope.isSameOrAncestor(of: $0) } ?? false
    let subtree = self.subtreeBesideHome(of: query.scope)
    self.runningLookups[subtree] = nil
    self.subtreesStoredByParent[subtree] = nil
    guard isOwn, !isAboveHome else { return }
    if self.subtreesStoredByParent.count >= Self.subtreesStoredByParentMax {
      self.subtreesStoredByParent = self.subtreesStoredByParent.filter { $0.value > now }
      guard self.subtreesStoredByParent.count < Self.subtreesStoredByParentMax else { return }
    }
    self.subtreesStoredByParent[subtree] = now + AnswerLifetime.positive
  }

  /// Returns whether more than half of the initial lifetime is left.
  private static func isFresh(_ lifetime: Duration) -> Bool { lifetime > AnswerLifetime.positive / 2 }
}
