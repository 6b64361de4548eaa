// SPDX-License-Identifier: Apache-2.0

/// An address that was found on the machine, not chosen by a person. Decides which address replaces it.
package struct DetectedAddress: Codable, Hashable, Sendable {
  private enum Kind {
    case ipv4, localIPv6, globalIPv6

    init(of host: String) { self = !host.contains(":") ? .ipv4 : host.hasPrefix("f") ? .localIPv6 : .globalIPv6 }
  }

  /// The value of `advertise` that asks for detection.
  package static let setting: [String] = ["auto"]

  /// Nil until the machine has had an address.
  package var host: String?
  /// The interface of the first address. Another one only stands in while this one has no address.
  var interface: String?
  /// False on a VPN or a second network, whose machines may be unable to reach other interfaces.
  var followsDefaultRoute: Bool

  package init(host: String? = nil, interface: String? = nil, followsDefaultRoute: Bool = true) {
    (self.host, self.interface, self.followsDefaultRoute) = (host, interface, followsDefaultRoute)
  }

  /// Returns an address of the same kind: from the first interface, or else from the default route. Prefers the
  /// present address, which also stays if there is no other.
  ///
  /// - Parameter allowsIPv6: whether the process listens for IPv6, too.
  package func following(_ network: MachineNetwork, allowsIPv6: Bool) -> DetectedAddress {
    let former: String? = self.host.flatMap { allowsIPv6 || !$0.contains(":") ? $0 : nil }
    // Other machines may be unable to reach another kind, and after a boot any kind can appear first.
    let usable: [MachineNetwork.Address] = network.addresses.filter {
      $0.isLasting && (allowsIPv6 || !$0.isIPv6) && Kind(of: $0.host) == Kind(of: former ?? $0.host)
    }
    func rank(_ address: MachineNetwork.Address) -> (Int, UInt32, Int, Int) {
      // The longest common beginning keeps an address in its subnet.
      let common: Int = zip(address.host, former ?? "").prefix { $0 == $1 }.count
      return (address.isIPv6 ? 1 : 0, address.defaultRouteMetric ?? .max, -common, address.isInRouterSubnet ? 0 : 1)
    }
    func best(_ isCandidate: (MachineNetwork.Address) -> Bool) -> MachineNetwork.Address? {
      usable.filter(isCandidate).min { rank($0) < rank($1) }
    }
    // A stored name can be that of an alias.
    let interface: String? = self.interface.map(MachineNetwork.interface(ofLabel:))
    let next: MachineNetwork.Address? =
      best { $0.host == former && $0.interface == interface } ?? best { $0.interface == interface }
      ?? best { $0.host == former } ?? best { self.followsDefaultRoute && $0.defaultRouteMetric != nil }
    return DetectedAddress(
      host: next?.host ?? former, interface: self.interface ?? next?.interface,
      followsDefaultRoute: self.followsDefaultRoute)
  }
}

extension DetectedAddress {
  /// - Parameter host: this machine's end of a connection to the domain; nil to use the default route.
  package init(connectedFrom host: String?, in network: MachineNetwork, allowsIPv6: Bool) {
    let own: MachineNetwork.Address? = network.addresses.first { $0.host == host }
    let start: DetectedAddress = DetectedAddress(
      host: host, interface: own?.interface, followsDefaultRoute: own.map { $0.defaultRouteMetric != nil } ?? true)
    // Outgoing connections prefer temporary addresses.
    self = start.following(network, allowsIPv6: allowsIPv6)
  }
}
