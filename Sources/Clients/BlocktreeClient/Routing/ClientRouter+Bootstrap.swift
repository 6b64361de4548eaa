// SPDX-License-Identifier: Apache-2.0

internal import Trust

extension ClusterCaller {
  /// The result of a DNS lookup.
  enum DNSLookupResult {
    /// DNS has returned addresses that were not tried yet.
    case found
    case failed(BlocktreeError)
    /// No new address: DNS has returned none in time, the profile has no DNS name, or this is not the cluster of the
    /// root directory.
    case nothing
  }

  /// Looks up processes of the root directory in DNS, and adds their addresses to this cluster. For when no known
  /// process can be reached. Does nothing if this is another directory's cluster.
  func findProcessesByDNS(within limit: Duration?) async -> DNSLookupResult {
    guard self.home == .root, let bootstrap = self.shared.dnsBootstrap else { return .nothing }
    switch await bootstrap.ask(within: limit) {
    case .addresses(let addresses): return self.addAddresses(addresses) ? .found : .nothing
    case .failed(let error): return .failed(error)
    case nil: return .nothing
    }
  }
}

extension ClientRouter {
  /// Whether DNS can help, because the profile has a DNS name, and no route to the root directory is known.
  func canFindRootByDNS(_ kind: RoutedService) -> Bool { self.shared.dnsBootstrap != nil && !self.hasRootRoute(kind) }
}
