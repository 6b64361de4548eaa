// SPDX-License-Identifier: Apache-2.0

package import Trust

/// A cache of which processes serve which scope.
///
/// It is a tree of directories. A directory has at most one route for each service. The longest prefix of a path wins.
/// Expired routes are never returned. Memory is limited: expired routes, and then the least recently used ones, make
/// room for new ones.
///
/// Directories refer to their parents by number instead of containing each other, so a deep path causes no recursion.
/// No result depends on the order of a dictionary.
///
/// The trie has no clock: the caller passes the time, which must never go back. It should have one owner, because
/// copying it is expensive.
package struct RouteTrie: Sendable {
  private struct DirectoryKey: Hashable {
    let parent: Int
    let name: PathComponent
  }

  private struct Directory {
    let number: Int
    /// The number of routes at or below the directory. The directory is removed with the last one.
    var routeCount: Int = 0
  }

  private struct RouteKey: Hashable {
    let directory: Int
    let service: Service?
  }

  private struct Entry {
    let scope: TreePath
    var route: Route
    /// The value of `useCount` when the route was last stored or used. No two entries have the same value.
    var lastUse: Int
  }

  private static let rootNumber: Int = 0
  private static let sweepInterval: Duration = .seconds(1)

  package let limits: RouteLimits
  /// An estimate of the memory that the directories and routes use, in bytes.
  package private(set) var byteCount: Int = 0

  /// All directories except the root.
  private var directories: [DirectoryKey: Directory] = [:]
  private var routes: [RouteKey: Entry] = [:]
  private var lastDirectoryNumber: Int = Self.rootNumber
  private var useCount: Int = 0
  /// The first insertion from this time on removes all expired routes.
  private var nextSweep: RouteTime = RouteTime(nanoseconds: .min)

  package init(limits: RouteLimits = RouteLimits()) {
    self.limits = limits
  }

  /// The number of routes, some of which may have expired.
  package var count: Int { self.routes.count }

  // MARK: Lookups

  /// Returns the route with the longest scope that contains the path. Skips negative routes: if no process serves a
  /// directory, a higher directory is used.
  package mutating func longestPrefixMatch(_ service: Service?, at scope: TreePath, now: RouteTime) -> RouteMatch? {
    self.positiveKeys(service, towards: scope, now: now).first.flatMap { self.use($0, now: now) }
  }

  /// Returns all routes whose scopes contain the path, the longest scope first, without negative ones.
  package mutating func all(_ service: Service?, towards scope: TreePath, now: RouteTime) -> [RouteMatch] {
    self.positiveKeys(service, towards: scope, now: now).compactMap { self.use($0, now: now) }
  }

  /// Returns the scopes of the routes that `all` finds, in the same order, but does not count as a use of the routes.
  package func scopes(_ service: Service?, towards scope: TreePath, now: RouteTime) -> [TreePath] {
    self.positiveKeys(service, towards: scope, now: now).compactMap { self.routes[$0]?.scope }
  }

  /// Returns the route for exactly this scope, negative or not.
  package mutating func exact(_ service: Service?, at scope: TreePath, now: RouteTime) -> RouteMatch? {
    self.directoryNumber(of: scope).flatMap { self.use(RouteKey(directory: $0, service: service), now: now) }
  }

  /// Returns the nearest processes at or above the scope, if the cache proves that no nearer process exists. This
  /// requires a negative route for each directory from the scope upwards, until one with processes. A negative result
  /// means that there are none up to the root. The result expires with the first of the routes that it depends on.
  package mutating func nearestIfCertain(_ service: Service?, at scope: TreePath, now: RouteTime) -> RouteMatch? {
    let numbers: [Int] = self.directoryNumbers(towards: scope)
    guard numbers.count > scope.depth else { return nil }
    var expiry: RouteTime = .never
    for number in numbers.reversed() {
      guard let match = self.use(RouteKey(directory: number, service: service), now: now) else { break }
      expiry = min(expiry, match.route.expiry)
      if !match.route.isNegative || match.scope.isRoot {
        return RouteMatch(scope: match.scope, route: Route(ordered: match.route.processes, expiry: expiry))
      }
    }
    return nil
  }

  /// Returns the first `count` routes that have not expired, sorted by scope and service.
  package func list(count: Int, now: RouteTime) -> [KnownRoute] {
    let valid: [KnownRoute] = self.routes.compactMap { key, entry in
      entry.route.expiry > now ? KnownRoute(scope: entry.scope, service: key.service, route: entry.route) : nil
    }
    let sorted: [KnownRoute] = valid.sorted {
      $0.scope == $1.scope ? ($0.service?.name ?? "") < ($1.service?.name ?? "") : $0.scope < $1.scope
    }
    return Array(sorted.prefix(max(count, 0)))
  }

  /// Returns a route unless it has expired, and marks it as used.
  private mutating func use(_ key: RouteKey, now: RouteTime) -> RouteMatch? {
    guard let entry = self.routes[key], entry.route.expiry > now else { return nil }
    self.useCount += 1
    self.routes[key]?.lastUse = self.useCount
    return RouteMatch(scope: entry.scope, route: entry.route)
  }

  /// The keys of the routes at or above the scope that have processes and have not expired, the deepest first.
  private func positiveKeys(_ service: Service?, towards scope: TreePath, now: RouteTime) -> [RouteKey] {
    self.directoryNumbers(towards: scope).reversed().compactMap { number in
      let key: RouteKey = RouteKey(directory: number, service: service)
      guard let route = self.routes[key]?.route, !route.isNegative, route.expiry > now else { return nil }
      return key
    }
  }

  /// The numbers of the directories from the root towards the scope, as far as they exist.
  private func directoryNumbers(towards scope: TreePath) -> [Int] {
    var numbers: [Int] = [Self.rootNumber]
    for (depth, name) in scope.components.enumerated() {
      guard let child = self.directories[DirectoryKey(parent: numbers[depth], name: name)] else { break }
      numbers.append(child.number)
    }
    return numbers
  }

  private func directoryNumber(of scope: TreePath) -> Int? {
    self.directoryNumbers(towards: scope).dropFirst(scope.depth).first
  }

  // MARK: Changes

  /// Stores a route, and replaces the one for the same scope and service. If the route is not stored, the former one is
  /// removed anyway, because it is wrong now.
  ///
  /// The expiry is limited to `RouteLimits.lifetimeMax` from now, unless it is `RouteTime.never`.
  ///
  /// - Returns: whether the route was stored. False if it has expired, needs more than a sixteenth of the memory limit,
  ///   or would exceed the limit together with the directories above it.
  @discardableResult
  package mutating func insert(_ route: Route, for service: Service?, at scope: TreePath, now: RouteTime) -> Bool {
    if now >= self.nextSweep { self.removeExpired(now: now) }
    let expiry: RouteTime = route.expiry == .never ? .never : min(route.expiry, now + self.limits.lifetimeMax)
    let byteCount: Int = RouteMemory.ofRoute(route, for: service, at: scope)
    guard expiry > now, byteCount <= self.limits.byteCountMax / 16,
      byteCount + scope.depth * RouteMemory.perDirectory + scope.bytes.count <= self.limits.byteCountMax
    else {
      self.dropSingleRoute(service, at: scope)
      return false
    }
    let key: RouteKey = RouteKey(directory: self.retainDirectories(towards: scope), service: service)
    self.remove(key)
    self.useCount += 1
    self.routes[key] = Entry(
      scope: scope, route: Route(ordered: route.processes, expiry: expiry), lastUse: self.useCount)
    self.byteCount += byteCount
    if self.byteCount > self.limits.byteCountMax { self.evict(now: now) }
    return true
  }

  /// Removes the route for exactly this scope and service. Nil stands for the route for any service, and does not
  /// remove the routes for certain services.
  package mutating func dropSingleRoute(_ service: Service?, at scope: TreePath) {
    if let number = self.directoryNumber(of: scope) { self.remove(RouteKey(directory: number, service: service)) }
  }

  /// Removes the routes for a scope, for all services. Visits all routes.
  package mutating func dropAll(at scope: TreePath) {
    guard let number = self.directoryNumber(of: scope) else { return }
    for key in self.routes.keys.filter({ $0.directory == number }) { self.remove(key) }
  }

  /// Removes an unreachable process from all routes, and removes the routes that have no other process.
  package mutating func removeFromRoutes(process: TreePath) {
    for (key, entry) in self.routes.filter({ $0.value.route.processes.contains { $0.path == process } }) {
      let others: [KnownProcess] = entry.route.processes.filter { $0.path != process }
      self.routes[key]?.route = Route(ordered: others, expiry: entry.route.expiry)
      self.byteCount -= RouteMemory.ofProcesses(entry.route.processes) - RouteMemory.ofProcesses(others)
      if others.isEmpty { self.remove(key) }
    }
  }

  package mutating func removeExpired(now: RouteTime) {
    for key in self.routes.filter({ $0.value.route.expiry <= now }).keys { self.remove(key) }
    self.nextSweep = now + Self.sweepInterval
  }

  /// Frees an eighth of the memory at once, so that the routes are rarely sorted. The newest route always stays.
  private mutating func evict(now: RouteTime) {
    self.removeExpired(now: now)
    for (key, _) in self.routes.sorted(by: { $0.value.lastUse < $1.value.lastUse }).dropLast() {
      guard self.byteCount > self.limits.byteCountMax / 8 * 7 else { break }
      self.remove(key)
    }
  }

  /// Counts another route in each directory on the path, and adds the missing ones. Returns the number of the last.
  private mutating func retainDirectories(towards scope: TreePath) -> Int {
    var number: Int = Self.rootNumber
    for name in scope.components {
      let key: DirectoryKey = DirectoryKey(parent: number, name: name)
      var directory: Directory = self.directories[key] ?? Directory(number: self.lastDirectoryNumber + 1)
      if directory.routeCount == 0 {
        self.lastDirectoryNumber = directory.number
        self.byteCount += RouteMemory.perDirectory + name.bytes.count
      }
      directory.routeCount += 1
      self.directories[key] = directory
      number = directory.number
    }
    return number
  }

  /// Removes a route if it exists, and the directories that only this route needed.
  private mutating func remove(_ routeKey: RouteKey) {
    guard let entry = self.routes.removeValue(forKey: routeKey) else { return }
    self.byteCount -= RouteMemory.ofRoute(entry.route, for: routeKey.service, at: entry.scope)
    var number: Int = Self.rootNumber
    for name in entry.scope.components {
      let key: DirectoryKey = DirectoryKey(parent: number, name: name)
      guard var directory = self.directories[key] else { return }
      directory.routeCount -= 1
      self.directories[key] = directory.routeCount > 0 ? directory : nil
      if directory.routeCount == 0 { self.byteCount -= RouteMemory.perDirectory + name.bytes.count }
      number = directory.number
    }
  }
}

/// The limits of a trie.
package struct RouteLimits: Hashable, Sendable {
  /// The memory in bytes that the directories and routes may use, by an estimate.
  package var byteCountMax: Int
  /// The longest time for which a route is cached, even if it expires later. Does not apply to `RouteTime.never`.
  package var lifetimeMax: Duration

  package init(byteCountMax: Int = 64 << 20, lifetimeMax: Duration = .seconds(600)) {
    self.byteCountMax = byteCountMax
    self.lifetimeMax = lifetimeMax
  }
}

/// Estimates of memory, in bytes. They assume that routes share nothing, and that two thirds of a dictionary are empty.
private enum RouteMemory {
  /// The header of an array or string on the heap, and the allocator's overhead.
  private static let perAllocation: Int = 48
  private static let perRoute: Int = 3 * 56
  /// Excludes the bytes of the name.
  static let perDirectory: Int = 3 * 32 + Self.perAllocation

  static func ofRoute(_ route: Route, for service: Service?, at scope: TreePath) -> Int {
    self.perRoute + self.of(scope) + self.of(service?.name ?? "") + self.ofProcesses(route.processes)
  }

  static func ofProcesses(_ processes: [KnownProcess]) -> Int {
    self.of(processes) { process in
      self.of(process.path) + self.of(process.services) { self.of($0.name) }
        + self.of(process.addresses) { self.of($0.host) }
    }
  }

  private static func of<Element>(_ array: [Element], heapByteCount: (Element) -> Int) -> Int {
    array.isEmpty ? 0 : array.reduce(self.perAllocation) { $0 + MemoryLayout<Element>.stride + heapByteCount($1) }
  }

  private static func of(_ path: TreePath) -> Int { self.perAllocation + path.bytes.count }

  /// Strings of up to 15 bytes are stored inline.
  private static func of(_ text: String) -> Int { text.utf8.count <= 15 ? 0 : self.perAllocation + text.utf8.count }
}
