// SPDX-License-Identifier: Apache-2.0

/// A process as other processes know it: its path, its services, and the addresses that it has published.
package struct KnownProcess: Hashable, Sendable, CustomStringConvertible {
  /// The path of its credential file.
  package let path: TreePath
  /// In ascending order; empty if the source did not name them.
  package let services: [Service]
  /// The addresses, in the order in which clients should try them; at most `NetworkAddress.countMax`.
  package let addresses: [NetworkAddress]

  /// Keeps the first `Service.countMax` services and `NetworkAddress.countMax` addresses.
  package init(path: TreePath, services: [Service] = [], addresses: [NetworkAddress]) {
    self.path = path
    self.services = Array(services.sorted().prefix(Service.countMax))
    self.addresses = Array(addresses.prefix(NetworkAddress.countMax))
  }

  package var description: String { self.path.description }

  /// A copy with the further addresses that a list has for this process, after its own.
  package func addingAddresses(from others: [KnownProcess]) -> KnownProcess {
    var seen: Set<NetworkAddress> = []
    let all: [NetworkAddress] = self.addresses + others.filter { $0.path == self.path }.flatMap(\.addresses)
    return KnownProcess(path: self.path, services: self.services, addresses: all.filter { seen.insert($0).inserted })
  }

  /// Whether the process hosts the service. True for nil, which stands for any service. False if its services are
  /// unknown.
  package func hosts(_ service: Service?) -> Bool {
    service.map(self.services.contains) ?? true
  }

  /// Whether the process may host the service. True if its services are unknown.
  package func mayHost(_ service: Service) -> Bool { self.services.isEmpty || self.services.contains(service) }
}
