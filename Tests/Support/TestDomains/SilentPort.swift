// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Testing
package import Trust

/// A port of the loopback interface that never answers. It stays taken while this object exists.
package final class SilentPort: Sendable {
  package let address: NetworkAddress
  private let socket: CInt

  /// - Parameter accepts: whether the kernel accepts connections; otherwise it refuses them.
  package init(accepts: Bool = true) throws {
    let socket = Glibc.socket(AF_INET, CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    try #require(socket >= 0)
    self.socket = socket
    // A `sockaddr_in`: family, port, address.
    var name = [UInt8](repeating: 0, count: 16)
    withUnsafeBytes(of: sa_family_t(AF_INET)) { name.replaceSubrange(0..<2, with: $0) }
    name.replaceSubrange(4..<8, with: [127, 0, 0, 1])
    let isTaken = name.withUnsafeMutableBytes { bytes in
      bytes.withMemoryRebound(to: sockaddr.self) { name in
        var size = socklen_t(16)
        return bind(socket, name.baseAddress, size) == 0 && (!accepts || listen(socket, 16) == 0)
          && getsockname(socket, name.baseAddress, &size) == 0
      }
    }
    try #require(isTaken)
    self.address = try NetworkAddress(host: "127.0.0.1", port: UInt16(name[2]) << 8 | UInt16(name[3]))
  }

  deinit { close(self.socket) }
}
