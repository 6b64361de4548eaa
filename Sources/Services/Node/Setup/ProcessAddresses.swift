// SPDX-License-Identifier: Apache-2.0

internal import Transport
internal import Trust

/// Where a process that is being set up listens, and where other machines dial it.
struct ProcessAddresses: Sendable {
  var listen: ListenAddress
  var advertised: NetworkAddress
  /// Nil if `advertised` is fixed.
  var detected: DetectedAddress?
  var furtherAdvertised: [NetworkAddress] = []

  var published: [NetworkAddress] { [self.advertised] + self.furtherAdvertised }

  var storedState: StoredNodeState {
    var state: StoredNodeState = StoredNodeState(listen: "\(self.listen)", advertise: self.published.map { "\($0)" })
    state.detection = self.detected.map { .init(address: $0, published: state.advertise) }
    return state
  }

  /// The addresses for a profile on the same machine. Loopback works with any network. It comes last, because the
  /// profile may be copied to another machine.
  var forLocalProfile: [String] {
    let loopback: String = "127.0.0.1:\(self.listen.port)"
    return ["\(self.advertised)"] + (self.listen.isWildcard && "\(self.advertised)" != loopback ? [loopback] : [])
  }
}

extension ProcessAddresses {
  /// Detects the address to dial, unless it is chosen or the process listens on only one.
  ///
  /// - Parameter host: this machine's end of a connection to the domain; nil to use the default route.
  init(
    listen: ListenAddress, chosen: NetworkAddress?, connectedFrom host: String? = nil,
    in network: MachineNetwork = .current()
  ) throws {
    let detected: DetectedAddress? =
      chosen == nil && listen.isWildcard
      ? DetectedAddress(connectedFrom: host, in: network, allowsIPv6: listen.isIPv6) : nil
    self.init(
      listen: listen, advertised: try chosen ?? LocalAddress.advertised(for: listen, reachedAt: detected?.host),
      detected: detected)
  }

  /// The addresses of an existing process. A detected address is brought up to date.
  init(_ state: StoredNodeState) throws {
    let listen: ListenAddress = try ListenAddress(parsing: state.listen)
    let detected: DetectedAddress? = state.detectedAddress?.following(.current(), allowsIPv6: listen.isIPv6)
    let fixed: NetworkAddress? = detected == nil ? try state.advertise.first.map(NetworkAddress.init(parsing:)) : nil
    self.init(
      listen: listen, advertised: try fixed ?? LocalAddress.advertised(for: listen, reachedAt: detected?.host),
      detected: detected)
  }
}
