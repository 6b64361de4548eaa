// SPDX-License-Identifier: Apache-2.0

/// An address that was found on the machine, not chosen by a person. Decides which address replaces it.
struct DetectedAddress: Codable, Hashable, Sendable {
  /// The value of `advertise` that asks for detection.
  static let setting: [String] = ["auto"]

  /// Nil until the machine has had an address.
  var host: String?
  var interface: String?
  /// False on a VPN or a second network, whose machines may be unable to reach other interfaces.
  var followsDefaultRoute: Bool = true

  /// Returns this address while the machine has it. Otherwise returns one of the same IP version: from the same
  /// interface, or else from the default route. Without such an address, this one stays.
  ///
  /// - Parameter allowsIPv6: whether the process listens for IPv6, too.
  func following(_ network: MachineNetwork, allowsIPv6: Bool) -> DetectedAddress {
    let former: String? = self.host.flatMap { allowsIPv6 || !$0.contains(":") ? $0 : nil }
    // Other machines may lack the other version, and after a boot either version can appear first.
    let usable: [MachineNetwork.Address] = network.addresses.filter {
      $0.isLasting && (allowsIPv6 || !$0.isIPv6) && $0.isIPv6 == (former?.contains(":") ?? $0.isIPv6)
    }
    func rank(_ address: MachineNetwork.Address) -> (Int, UInt32, Int) {
      // The longest common beginning keeps a global address global, and a local one local.
      let common: Int = zip(address.host, former ?? "").prefix { $0 == $1 }.count
      return (address.isIPv6 ? 1 : 0, address.defaultRouteMetric ?? .max, -common)
    }
    func best(_ isCandidate: (MachineNetwork.Address) -> Bool) -> MachineNetwork.Address? {
      usable.filter(isCandidate).min { rank($0) < rank($1) }
    }
    let next: MachineNetwork.Address? =
      best { $0.host == former } ?? best { $0.interface == self.interface }
      ?? best { self.followsDefaultRoute && $0.defaultRouteMetric != nil }
    return DetectedAddress(
      host: next?.host ?? former, interface: next?.interface ?? self.interface,
      followsDefaultRoute: self.followsDefaultRoute)
  }
}

extension DetectedAddress {
  /// - Parameter host: this machine's end of a connection to the domain; nil to use the default route.
  init(connectedFrom host: String?, in network: MachineNetwork, allowsIPv6: Bool) {
    let own: MachineNetwork.Address? = network.addresses.first { $0.host == host }
    let start: DetectedAddress = DetectedAddress(
      host: host, interface: own?.interface, followsDefaultRoute: own.map { $0.defaultRouteMetric != nil } ?? true)
    // Outgoing connections prefer temporary addresses.
    self = start.following(network, allowsIPv6: allowsIPv6)
  }
}
