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

  /// The same port on the loopback interface, as text.
  package var onLoopback: String { "127.0.0.1:\(self.port)" }
}
