// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// A real DNS server (dnsmasq) on the loopback interface, with its own records.
package final class DNSServer: Sendable {
  package let port: UInt16
  private let program: Program

  /// Starts the server and waits until it answers. It knows only names in `example.test`.
  package init(_ records: [String]) async throws {
    for _ in 0..<10 {
      // The port is free for UDP. Another process may use it for TCP, or take it before the server does.
      let port = try DatagramSocket().port
      let program = try Program("dnsmasq", Self.arguments(port) + records)
      try await eventually("dnsmasq answers") { !program.isRunning || Self.isListening(at: port) }
      if program.isRunning {
        (self.port, self.program) = (port, program)
        return
      }
    }
    throw TestError("dnsmasq does not start")
  }

  /// Arguments that make dnsmasq ignore this machine's own configuration.
  private static func arguments(_ port: UInt16) -> [String] {
    [
      "--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--pid-file=", "--port=\(port)",
      "--listen-address=127.0.0.1", "--bind-interfaces", "--local=/example.test/", "--user=\(NSUserName())",
      "--log-facility=/dev/null",
    ]
  }

  private static func isListening(at port: UInt16) -> Bool {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(descriptor) }
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = inet_addr("127.0.0.1")
    address.sin_port = port.bigEndian
    return withUnsafeBytes(of: &address) { bytes in
      guard let start = bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self) else { return false }
      return connect(descriptor, start, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0
    }
  }
}
