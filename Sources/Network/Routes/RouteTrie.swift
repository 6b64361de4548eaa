// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// A cache of which processes serve which scope.
///
/// It is a tree of directories. A directory has at most one route for each service. The longest prefix of a path wins.
/// Expired routes are never returned. All memory is limited: expired routes, and those not used recently, make room for
/// new ones.
///
/// Directories are not objects: directories, routes, names and sets of processes are records in four arrays and refer
/// to each other by index. One hash table finds the children of all directories. A route needs some 100 bytes if
/// another route refers to the same set of processes.
///
/// The trie has no clock: the caller passes the time, which must never go back. It should have one owner, because
/// copying it is expensive.
package struct RouteTrie: Sendable {
  /// A directory that has routes, or directories with routes below it.
  struct Node: ArenaElement {
    /// The parent. For a free slot, the next free slot.
    var link: UInt32
    /// `none` in a free slot, and in the root.
    var name: UInt32
    var firstRoute: UInt32
    var childCount: UInt32

    var parent: UInt32 { self.link }
  }

  struct RouteEntry: ArenaElement {
    var expiry: RouteTime
    /// The next route of the same directory. For a free slot, the next free slot.
    var link: UInt32
    /// `none` in a free slot.
    var node: UInt32
    /// `none` for a negative route.
    var processes: UInt32
    /// The neighbours in the list of routes with about the same expiry.
    var previous: UInt32
    var next: UInt32
    var service: UInt16
    /// Whether the route was used since `evictionCursor` last passed it.
    var wasUsed: Bool
  }

  static var none: UInt32 { .max }
  static var rootNode: UInt32 { 0 }

  package let limits: RouteLimits
  package internal(set) var counters = RouteCounters()

  var nodes = Arena<Node>()
  var names: InternedNames
  var children = HashSlots()
  var entries = Arena<RouteEntry>()
  var sets = ProcessSets()
  var services = ServiceNumbering()
  var expiries: ExpiryWheel
  /// The next index where the search for a route to evict continues.
  var evictionCursor: UInt32 = 0
  let hash: NameHash

  /// - Parameter seed: a number that no other machine knows, so that an attacker cannot choose names that all collide.
  package init(limits: RouteLimits = RouteLimits(), seed: UInt64 = 0) {
    var limits = limits
    // With this limit, every count fits into four bytes.
    limits.byteCountMax = min(limits.byteCountMax, Int(UInt32.max))
    self.limits = limits
    self.hash = NameHash(seed: seed)
    self.names = InternedNames(hash: self.hash)
    self.expiries = ExpiryWheel(lifetimeMax: limits.lifetimeMax)
    _ = self.nodes.add(Node(link: Self.none, name: Self.none, firstRoute: Self.none, childCount: 0))
  }

  /// The number of routes, some of which may have expired.
  package var count: Int { self.entries.count - self.sets.unreachableRouteCount }

  /// The memory in bytes that the trie has allocated, used or not.
  package var byteCount: Int { self.byteCountAfter(adding: InsertionCost()) }

  /// Returns up to `count` routes that have not expired, sorted by scope. They need not be the first ones in that
  /// order.
  package func list(count: Int, now: RouteTime) -> [KnownRoute] {
    var result: [KnownRoute] = []
    for index in 0..<UInt32(self.entries.endIndex) {
      guard result.count < count else { break }
      let entry = self.entries[index]
      guard entry.node != Self.none, self.isValid(entry, at: now), let scope = self.scope(of: entry.node) else {
        continue
      }
      result.append(
        KnownRoute(scope: scope, service: self.services[entry.service], route: self.route(entry)))
    }
    return result.sorted {
      if $0.scope != $1.scope { return $0.scope < $1.scope }
      return ($0.service?.name ?? "") < ($1.service?.name ?? "")
    }
  }

  func scope(of node: UInt32) -> TreePath? {
    var names: [UInt32] = []
    var node = node
    while node != Self.rootNode {
      names.append(self.nodes[node].name)
      node = self.nodes[node].parent
    }
    guard !names.isEmpty else { return .root }
    var bytes: [UInt8] = []
    for name in names.reversed() {
      bytes.append(UInt8(ascii: "/"))
      bytes.append(contentsOf: self.names.name(name))
    }
    return try? TreePath(parsing: bytes)
  }

  @inline(__always)
  func isValid(_ entry: RouteEntry, at now: RouteTime) -> Bool {
    entry.expiry > now && (entry.processes == Self.none || !self.sets.hasNoProcesses(entry.processes))
  }

  func route(_ entry: RouteEntry) -> Route {
    Route(
      ordered: entry.processes == Self.none ? [] : self.sets.processes(entry.processes), expiry: entry.expiry)
  }
}
