// SPDX-License-Identifier: Apache-2.0

package import Trust

extension RouteTrie {
  /// The parts that must be added for a route.
  struct InsertionCost {
    var nodeCount = 0
    var nameByteCount = 0
    var entryCount = 0
    var processes: [KnownProcess] = []
  }

  /// Stores a route, and replaces the one for the same scope and service. A route that has already expired only removes
  /// the former one.
  ///
  /// The expiry is limited to `RouteLimits.lifetimeMax` from now, unless it is `RouteTime.never`.
  ///
  /// - Returns: whether the route was stored. False when it has expired, or needs more than a sixteenth of the trie's
  ///   memory limit.
  @discardableResult
  package mutating func insert(_ route: Route, for service: Service?, at scope: TreePath, now: RouteTime) -> Bool {
    self.expire(countMax: Self.expirationsPerInsertion, now: now)
    guard route.expiry > now, self.limits.lifetimeMax > .zero else {
      self.dropSingleRoute(service, at: scope)
      return false
    }
    guard self.makeRoom(for: route, of: service, at: scope, now: now) else {
      self.counters.refusedInsertions += 1
      // Remove the former route, which is wrong now, even if the new one does not fit.
      self.dropSingleRoute(service, at: scope)
      return false
    }
    let expiry = route.expiry == .never ? .never : min(route.expiry, now + self.limits.lifetimeMax)
    // The list for this expiry may still hold routes from its last use. Remove them first.
    if expiry != .never
      && ExpiryWheel.listNumber(of: expiry) - self.expiries.listCount > self.expiries.emptyThroughListNumber
    {
      self.expire(countMax: .max, now: now)
    }
    guard self.store(Route(ordered: route.processes, expiry: expiry), for: service, at: scope) != nil else {
      self.counters.refusedInsertions += 1
      return false
    }
    return true
  }

  /// Removes the route for exactly this scope and service. Nil stands for the route for any service, and does not
  /// remove the routes for certain services.
  package mutating func dropSingleRoute(_ service: Service?, at scope: TreePath) {
    guard let number = self.services.find(service), let node = self.node(at: scope) else { return }
    let index = self.entry(of: number, at: node)
    if index != Self.none { self.removeEntry(index) }
  }

  /// Removes the routes for a scope, for all services.
  package mutating func dropAll(at scope: TreePath) {
    // The directory's node is removed with its last route.
    while let node = self.node(at: scope), self.nodes[node].firstRoute != Self.none {
      self.removeEntry(self.nodes[node].firstRoute)
    }
  }

  /// Removes an unreachable process from all routes. Routes without other processes are no longer returned, and are
  /// removed later. Visits all sets of processes, of which there are far fewer than routes.
  package mutating func removeFromRoutes(process: TreePath) {
    self.sets.dropProcess(process)
  }

  /// Removes at most `countMax` routes that expired more than about a second ago.
  package mutating func expire(countMax: Int, now: RouteTime) {
    let present = ExpiryWheel.listNumber(of: now)
    var count = 0
    // If more time has passed than the lists cover, all their routes have expired, and the pass can begin anywhere.
    var number = max(self.expiries.emptyThroughListNumber, present - self.expiries.listCount - 1)
    while number + 1 < present {
      while self.expiries[number + 1] != Self.none {
        guard count < countMax else { return self.expiries.markEmpty(to: number) }
        self.removeEntry(self.expiries[number + 1])
        self.counters.expirations += 1
        count += 1
      }
      number += 1
    }
    self.expiries.markEmpty(to: number)
  }

  /// How many expired routes each insertion removes. More than one, so that their number does not grow.
  private static let expirationsPerInsertion = 4

  // MARK: Memory

  func byteCountAfter(adding addition: InsertionCost) -> Int {
    self.nodes.byteCount(adding: addition.nodeCount) + self.children.byteCount(adding: addition.nodeCount)
      + self.names.byteCount(adding: addition.nodeCount, ofBytes: addition.nameByteCount)
      + self.entries.byteCount(adding: addition.entryCount)
      + (addition.processes.isEmpty ? self.sets.byteCount : self.sets.byteCountAfter(adding: addition.processes))
      + self.services.byteCount + self.expiries.byteCount
  }

  /// Evicts routes until a new one fits in.
  private mutating func makeRoom(for route: Route, of service: Service?, at scope: TreePath, now: RouteTime) -> Bool {
    let ownByteCount = ProcessSets.heapByteCount(of: route.processes) + 2 * scope.bytes.count
    guard ownByteCount <= self.limits.byteCountMax / 16 else { return false }
    var evictionCount = 0
    var mayRebuild = true
    while true {
      let addition = self.insertionCost(for: route, of: service, at: scope)
      if self.byteCountAfter(adding: addition) <= self.limits.byteCountMax { return true }
      let isEmpty = !self.evict(now: now)
      evictionCount += 1
      // One or two evictions normally make room. If many do not, the free memory is in the wrong table, such as that
      // for long names when a route has many processes. Then all tables are rebuilt.
      if isEmpty || evictionCount > max(16, self.entries.count / 8) {
        guard mayRebuild else { return false }
        self.rebuild()
        mayRebuild = !isEmpty
        evictionCount = 0
      }
    }
  }

  /// Moves all routes to new tables, which are no larger than needed.
  private mutating func rebuild() {
    var fresh = RouteTrie(limits: self.limits, seed: self.hash.seed)
    fresh.counters = self.counters
    fresh.nodes.reserve(self.nodes.count)
    fresh.entries.reserve(self.entries.count)
    for index in 0..<UInt32(self.entries.endIndex) {
      let entry = self.entries[index]
      guard entry.node != Self.none, entry.processes == Self.none || !self.sets.hasNoProcesses(entry.processes),
        let scope = self.scope(of: entry.node),
        let new = fresh.store(self.route(entry), for: self.services[entry.service], at: scope)
      else { continue }
      fresh.entries[new].wasUsed = entry.wasUsed
    }
    fresh.expiries.markEmpty(to: self.expiries.emptyThroughListNumber)
    self = fresh
  }

  private func insertionCost(for route: Route, of service: Service?, at scope: TreePath) -> InsertionCost {
    var addition = InsertionCost(processes: route.processes)
    var depth = 0
    var last = Self.rootNode
    self.walk(scope) { node, reached in
      last = node
      depth = reached
    }
    let missing = scope.depth - depth
    if missing == 0, let number = self.services.find(service) {
      addition.entryCount = self.entry(of: number, at: last) == Self.none ? 1 : 0
    } else {
      addition.entryCount = 1
    }
    guard missing > 0 else { return addition }
    addition.nodeCount = missing
    scope.bytes.withUnsafeBytes { path in
      var cursor = ComponentCursor()
      var position = 0
      while let name = cursor.next(in: path) {
        position += 1
        guard position > depth else { continue }
        if self.names.find(UnsafeRawBufferPointer(rebasing: path[name])) == nil { addition.nameByteCount += name.count }
      }
    }
    return addition
  }

  /// Removes one route. Prefers an expired one; otherwise it takes the first route from `evictionCursor` on that was
  /// not used since `evictionCursor` last passed it.
  private mutating func evict(now: RouteTime) -> Bool {
    guard self.entries.count > 0 else { return false }
    let expirations = self.counters.expirations
    self.expire(countMax: 1, now: now)
    if self.counters.expirations > expirations { return true }
    let endIndex = UInt32(self.entries.endIndex)
    while true {
      let index = self.evictionCursor < endIndex ? self.evictionCursor : 0
      self.evictionCursor = index + 1
      guard self.entries[index].node != Self.none else { continue }
      if self.entries[index].wasUsed && self.isValid(self.entries[index], at: now) {
        self.entries[index].wasUsed = false
        continue
      }
      if self.isValid(self.entries[index], at: now) { self.counters.evictions += 1 }
      self.removeEntry(index)
      return true
    }
  }

  // MARK: Nodes and entries

  /// Stores a route, for which there must be room. Returns nil when there are routes for too many other services.
  private mutating func store(_ route: Route, for service: Service?, at scope: TreePath) -> UInt32? {
    guard let number = self.services.retain(service) else { return nil }
    let processes = route.isNegative ? Self.none : self.sets.retain(route.processes)
    let node = self.makeNode(at: scope)
    var index = self.entry(of: number, at: node)
    if index == Self.none {
      index = self.entries.add(
        RouteEntry(
          expiry: route.expiry, link: self.nodes[node].firstRoute, node: node, processes: processes,
          previous: Self.none, next: Self.none, service: number, wasUsed: false))
      self.nodes[node].firstRoute = index
    } else {
      self.services.release(number)
      self.removeFromExpiryWheel(index)
      if self.entries[index].processes != Self.none { self.sets.release(self.entries[index].processes) }
      self.entries[index].processes = processes
      self.entries[index].expiry = route.expiry
    }
    self.addToExpiryWheel(index)
    return index
  }

  private mutating func makeNode(at scope: TreePath) -> UInt32 {
    scope.bytes.withUnsafeBytes { path in
      var node = Self.rootNode
      var cursor = ComponentCursor()
      while let range = cursor.next(in: path) {
        let name = UnsafeRawBufferPointer(rebasing: path[range])
        if let child = self.child(name, of: node) {
          node = child
          continue
        }
        let child = self.nodes.add(
          Node(link: node, name: self.names.retain(name), firstRoute: Self.none, childCount: 0))
        self.children.insert(child, hash: self.hash.hash(name, in: node))
        self.nodes[node].childCount += 1
        node = child
      }
      return node
    }
  }

  /// Removes a route, and the directories that only it needed.
  private mutating func removeEntry(_ index: UInt32) {
    let entry = self.entries[index]
    self.removeFromExpiryWheel(index)
    if self.nodes[entry.node].firstRoute == index {
      self.nodes[entry.node].firstRoute = entry.link
    } else {
      var before = self.nodes[entry.node].firstRoute
      while before != Self.none && self.entries[before].link != index { before = self.entries[before].link }
      if before != Self.none { self.entries[before].link = entry.link }
    }
    if entry.processes != Self.none { self.sets.release(entry.processes) }
    self.services.release(entry.service)
    self.entries.remove(
      index,
      leaving: RouteEntry(
        expiry: .never, link: Self.none, node: Self.none, processes: Self.none, previous: Self.none, next: Self.none,
        service: 0, wasUsed: false))
    var node = entry.node
    while node != Self.rootNode && self.nodes[node].firstRoute == Self.none && self.nodes[node].childCount == 0 {
      let (parent, name) = (self.nodes[node].parent, self.nodes[node].name)
      let hash = self.names.name(name).withUnsafeBytes { self.hash.hash($0, in: parent) }
      self.children.remove(node, hash: hash)
      self.names.release(name)
      self.nodes.remove(
        node, leaving: Node(link: Self.none, name: Self.none, firstRoute: Self.none, childCount: 0))
      self.nodes[parent].childCount -= 1
      node = parent
    }
  }

  /// Adds a route to the list for its expiry.
  private mutating func addToExpiryWheel(_ index: UInt32) {
    let expiry = self.entries[index].expiry
    guard expiry != .never else { return }
    let number = ExpiryWheel.listNumber(of: expiry)
    let head = self.expiries[number]
    self.entries[index].previous = Self.none
    self.entries[index].next = head
    if head != Self.none { self.entries[head].previous = index }
    self.expiries[number] = index
  }

  private mutating func removeFromExpiryWheel(_ index: UInt32) {
    let entry = self.entries[index]
    guard entry.expiry != .never else { return }
    if entry.previous != Self.none {
      self.entries[entry.previous].next = entry.next
    } else {
      self.expiries[ExpiryWheel.listNumber(of: entry.expiry)] = entry.next
    }
    if entry.next != Self.none { self.entries[entry.next].previous = entry.previous }
    self.entries[index].previous = Self.none
    self.entries[index].next = Self.none
  }
}
