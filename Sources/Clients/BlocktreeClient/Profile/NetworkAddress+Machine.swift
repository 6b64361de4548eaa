// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
package import Trust

extension NetworkAddress {
  /// Whether an interface of this machine has the address. Nil for a host name, or if the kernel does not answer.
  package var isOnThisMachine: Bool? {
    guard let host = (try? SocketAddress(ipAddress: self.host, port: 0))?.ipAddress,
      let devices = try? System.enumerateDevices()
    else { return nil }
    return devices.contains { $0.address?.ipAddress == host }
  }

  /// Whether the address looks valid only within one home or VPN.
  package var isPrivate: Bool {
    let host: String = self.host.lowercased()
    if host.contains(":") { return self.isLoopback || host.hasPrefix("f") }
    let labels: [Substring] = host.split(separator: ".")
    let numbers: [UInt8] = labels.compactMap { UInt8($0) }
    guard labels.count == 4, numbers.count == 4 else {
      return labels.count == 1 || [".local", ".lan", ".internal", ".home.arpa"].contains { host.hasSuffix($0) }
    }
    switch (numbers[0], numbers[1]) {
    case (10, _), (127, _), (100, 64...127), (169, 254), (172, 16...31), (192, 168): return true
    default: return false
    }
  }

  /// The same port on the loopback interface, as text.
  package var onLoopback: String { "127.0.0.1:\(self.port)" }
}
