// SPDX-License-Identifier: Apache-2.0

package import Trust

extension RouteTrie {
  /// Returns the route with the longest scope that contains the path. Skips negative routes: if no process serves a
  /// directory, a higher directory is used.
  package mutating func longestPrefixMatch(_ service: Service?, at scope: TreePath, now: RouteTime) -> RouteMatch? {
    var found = Self.none
    var depthFound = 0
    if let number = self.services.find(service) {
      self.walk(scope) { node, depth in
        let index = self.entry(of: number, at: node)
        guard index != Self.none else { return }
        let entry = self.entries[index]
        guard entry.processes != Self.none, self.isValid(entry, at: now) else { return }
        found = index
        depthFound = depth
      }
    }
    return self.recordHitOrMiss(found, path: scope, depth: depthFound)
  }

  /// Returns all routes whose scopes contain the path, the longest scope first, without negative ones.
  package mutating func all(_ service: Service?, towards scope: TreePath, now: RouteTime) -> [RouteMatch] {
    self.matchingEntries(service, towards: scope, now: now).reversed().compactMap {
      self.recordHitOrMiss($0.entry, path: scope, depth: $0.depth)
    }
  }

  /// Returns the scopes of the routes that `all` finds, in the same order, but does not count as a use of the routes.
  package func scopes(_ service: Service?, towards scope: TreePath, now: RouteTime) -> [TreePath] {
    self.matchingEntries(service, towards: scope, now: now).reversed().compactMap { scope.prefix(depth: $0.depth) }
  }

  private func matchingEntries(
    _ service: Service?, towards scope: TreePath, now: RouteTime
  ) -> [(entry: UInt32, depth: Int)] {
    var found: [(entry: UInt32, depth: Int)] = []
    guard let number = self.services.find(service) else { return found }
    self.walk(scope) { node, depth in
      let index = self.entry(of: number, at: node)
      guard index != Self.none else { return }
      let entry = self.entries[index]
      if entry.processes != Self.none, self.isValid(entry, at: now) { found.append((index, depth)) }
    }
    return found
  }

  /// Returns the route for exactly this scope, negative or not.
  package mutating func exact(_ service: Service?, at scope: TreePath, now: RouteTime) -> RouteMatch? {
    var found = Self.none
    let depth = scope.depth
    if let number = self.services.find(service), let node = self.node(at: scope) {
      let index = self.entry(of: number, at: node)
      if index != Self.none, self.isValid(self.entries[index], at: now) { found = index }
    }
    return self.recordHitOrMiss(found, path: scope, depth: depth)
  }

  /// Returns the nearest processes at or above the scope, if the cache proves that no nearer process exists. This
  /// requires a negative route for each directory from the scope upwards, until one with processes. A negative result
  /// means that there are none up to the root. The result expires with the first of the routes that it depends on.
  package mutating func nearestIfCertain(_ service: Service?, at scope: TreePath, now: RouteTime) -> RouteMatch? {
    var path: [UInt32] = []
    let number = self.services.find(service)
    if let number {
      self.walk(scope) { node, _ in path.append(self.entry(of: number, at: node)) }
    }
    let depth = scope.depth
    guard path.count == depth + 1 else { return self.recordHitOrMiss(Self.none, path: scope, depth: depth) }
    var expiry = RouteTime.never
    for (depth, index) in path.enumerated().reversed() {
      guard index != Self.none, self.isValid(self.entries[index], at: now) else { break }
      let entry = self.entries[index]
      expiry = min(expiry, entry.expiry)
      // The result depends on each of these routes, so each counts as used.
      self.entries[index].wasUsed = true
      if entry.processes != Self.none || depth == 0 {
        self.counters.hits += 1
        return RouteMatch(
          route: Route(ordered: self.route(entry).processes, expiry: expiry), requestedPath: scope, depth: depth)
      }
    }
    return self.recordHitOrMiss(Self.none, path: scope, depth: depth)
  }

  /// Counts a hit or miss, and marks the route as used.
  private mutating func recordHitOrMiss(_ index: UInt32, path: TreePath, depth: Int) -> RouteMatch? {
    guard index != Self.none else {
      self.counters.misses += 1
      return nil
    }
    self.counters.hits += 1
    if !self.entries[index].wasUsed { self.entries[index].wasUsed = true }
    return RouteMatch(route: self.route(self.entries[index]), requestedPath: path, depth: depth)
  }

  /// Returns the node of a directory; nil if it has none.
  func node(at scope: TreePath) -> UInt32? {
    var last = Self.rootNode
    var count = 0
    self.walk(scope) { node, depth in
      last = node
      count = depth
    }
    return count == scope.depth ? last : nil
  }

  /// Visits the existing nodes from the root towards a directory, each with its depth.
  @inline(__always)
  func walk(_ scope: TreePath, _ visit: (_ node: UInt32, _ depth: Int) -> Void) {
    scope.bytes.withUnsafeBytes { path in
      var node = Self.rootNode
      var depth = 0
      visit(node, depth)
      var cursor = ComponentCursor()
      while let name = cursor.next(in: path) {
        guard let child = self.child(UnsafeRawBufferPointer(rebasing: path[name]), of: node) else { return }
        node = child
        depth += 1
        visit(node, depth)
      }
    }
  }

  @inline(__always)
  func child(_ name: UnsafeRawBufferPointer, of node: UInt32) -> UInt32? {
    self.children.find(self.hash.hash(name, in: node)) {
      let child = self.nodes[$0]
      return child.parent == node && self.names.isName(child.name, name)
    }
  }

  /// Returns the index of a directory's route for a service; `none` if there is none.
  @inline(__always)
  func entry(of service: UInt16, at node: UInt32) -> UInt32 {
    var index = self.nodes[node].firstRoute
    while index != Self.none && self.entries[index].service != service { index = self.entries[index].link }
    return index
  }
}

/// Iterates over the names in a path.
struct ComponentCursor {
  private var end = 0

  /// Returns the range of the next name; nil after the last one.
  @inline(__always)
  mutating func next(in path: UnsafeRawBufferPointer) -> Range<Int>? {
    let start = self.end + 1
    guard start < path.count else { return nil }
    var end = start
    while end < path.count && path[end] != UInt8(ascii: "/") { end += 1 }
    self.end = end
    return start..<end
  }
}
