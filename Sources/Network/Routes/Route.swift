// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The processes that serve a scope, for a limited time. An empty route says that there are none.
package struct Route: Hashable, Sendable {
  /// The maximum number of processes of a route; further ones are dropped.
  package static let processCountMax = 256

  /// Sorted by path, without duplicates. Empty for a negative route: no process serves the scope.
  package let processes: [KnownProcess]
  /// The instant from which the route is no longer used.
  package let expiry: RouteTime

  package init(processes: [KnownProcess], expiry: RouteTime) {
    // Sort, so that duplicates are adjacent, and routes with the same processes are equal.
    var distinct: [KnownProcess] = []
    distinct.reserveCapacity(min(processes.count, Self.processCountMax))
    for process in processes.sorted(by: { $0.path < $1.path }) where distinct.last?.path != process.path {
      guard distinct.count < Self.processCountMax else { break }
      distinct.append(process)
    }
    self.processes = distinct
    self.expiry = expiry
  }

  init(ordered processes: [KnownProcess], expiry: RouteTime) {
    self.processes = processes
    self.expiry = expiry
  }

  package static func negative(until expiry: RouteTime) -> Route { Route(ordered: [], expiry: expiry) }

  package var isNegative: Bool { self.processes.isEmpty }
}

/// The result of a lookup in a trie: a route, and the scope where it was found.
package struct RouteMatch: Sendable {
  /// The requested path, or a directory above it.
  package let scope: TreePath
  package let route: Route
}

/// The route for one scope and service.
package struct KnownRoute: Hashable, Sendable {
  package let scope: TreePath
  /// Nil for processes with any services.
  package let service: Service?
  package let route: Route
}
