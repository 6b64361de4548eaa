// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore
internal import Support

/// The IP addresses of this machine at one moment.
package struct MachineNetwork: Sendable {
  package struct Address: Sendable {
    var host: String
    var interface: String
    /// The metric of the interface's default route for this kind of address; nil without such a route.
    var defaultRouteMetric: UInt32?
    /// False for an address that is link-local, temporary, deprecated, or not confirmed yet.
    var isLasting: Bool = true
    /// The subnet mask of an IPv4 address, in network byte order.
    var mask: UInt32?
    /// Whether the IPv4 subnet has the router of the interface's default route.
    var isInRouterSubnet: Bool = false

    package var isIPv6: Bool { self.host.contains(":") }
    var isLoopback: Bool { self.host.hasPrefix("127.") || self.host == "::1" }

    /// - Parameter other: an IPv4 address in network byte order.
    fileprivate func hasInSubnet(_ other: UInt32) -> Bool {
      self.mask.map { inet_addr(self.host) & $0 == other & $0 } ?? false
    }
  }

  /// The addresses of connected interfaces, in the kernel's order.
  package var addresses: [Address]

  /// Whether other machines can reach this one over IPv6, but not over IPv4.
  package var isIPv6Only: Bool {
    Set(self.addresses.filter { $0.isLasting && !$0.isLoopback }.map(\.isIPv6)) == [true]
  }

  /// The name that a server publishes if no address is detected; nil after a failure, which is then in `errno`.
  package static var hostName: String? {
    var buffer: [CChar] = [CChar](repeating: 0, count: 256)
    guard gethostname(&buffer, buffer.count - 1) == 0 else { return nil }
    return String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
  }

  /// `IFF_LOWER_UP`: the interface is up, and has a carrier.
  private static let connectedFlag: UInt32 = 0x1_0000
  /// `IFA_F_TEMPORARY`, `IFA_F_DADFAILED`, `IFA_F_DEPRECATED` and `IFA_F_TENTATIVE`.
  private static let transientFlags: UInt32 = 0x01 | 0x08 | 0x20 | 0x40
  private static let tableByteCountMax: Int = 1 << 20

  private struct ReadFailure: SystemCallFailure {
    static func systemError(_: String, _: String) -> ReadFailure { ReadFailure() }
  }

  /// Empty if the kernel does not answer.
  package static func current() -> MachineNetwork {
    MachineNetwork(Self.connectedAddresses(), table: Self.readTable)
  }

  private static func readTable(_ name: String) -> String {
    // The web server's systemd unit hides `/proc/net`, but not `/proc/self/net`.
    let file: Int32 = open("/proc/self/net/\(name)", O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return "" }
    defer { close(file) }
    let bytes: [UInt8]? = try? DurableFile<ReadFailure>.readAll(file, name, limit: Self.tableByteCountMax)
    return String(decoding: bytes ?? [], as: UTF8.self)
  }

  private static func connectedAddresses() -> [Address] {
    var first: UnsafeMutablePointer<ifaddrs>?
    guard getifaddrs(&first) == 0, let first else { return [] }
    defer { freeifaddrs(first) }
    return sequence(first: first.pointee) { $0.ifa_next?.pointee }.compactMap { (entry: ifaddrs) -> Address? in
      guard entry.ifa_flags & Self.connectedFlag != 0, let address = entry.ifa_addr else { return nil }
      let socket: SocketAddress? =
        switch Int32(address.pointee.sa_family) {
        case AF_INET: SocketAddress(UnsafeRawPointer(address).loadUnaligned(as: sockaddr_in.self))
        case AF_INET6: SocketAddress(UnsafeRawPointer(address).loadUnaligned(as: sockaddr_in6.self))
        default: nil
        }
      let mask: UInt32? = entry.ifa_netmask.flatMap { mask in
        guard socket?.protocol == .inet else { return nil }
        return SocketAddress(UnsafeRawPointer(mask).loadUnaligned(as: sockaddr_in.self)).ipAddress.map { inet_addr($0) }
      }
      return socket?.ipAddress.map { Address(host: $0, interface: String(cString: entry.ifa_name), mask: mask) }
    }
  }
}

extension MachineNetwork {
  /// An alias such as `eth0:1` labels an address of `eth0`.
  static func interface(ofLabel label: String) -> String { String(label.prefix { $0 != ":" }) }

  /// Adds routes and flags to addresses.
  ///
  /// - Parameter table: returns the text of a file in `/proc/net`.
  init(_ addresses: [Address], table: (String) -> String) {
    func rows(_ name: String, columns: Int) -> [[Substring]] {
      table(name).utf8.split(separator: UInt8(ascii: "\n"))
        .map { $0.split { $0 <= UInt8(ascii: " ") }.map { Substring($0) } }.filter { $0.count >= columns }
    }
    // Interface, destination, gateway, flags, two counts, metric, mask.
    let defaults4: [[Substring]] = rows("route", columns: 8).filter { $0[7] == "00000000" }
    let routes4: [(Substring, UInt32?)] = defaults4.map { ($0[0], UInt32($0[6])) }
    // Destination and source with their lengths, gateway, metric, two counts, flags, interface. Routes on `lo` reject.
    let routes6: [(Substring, UInt32?)] = rows("ipv6_route", columns: 10).filter { $0[1] == "00" && $0[9] != "lo" }
      .map { ($0[9], UInt32($0[5], radix: 16)) }
    // Address, index, length, scope, flags, interface.
    let transient: [String] = rows("if_inet6", columns: 6).compactMap { row in
      guard let flags = UInt32(row[4], radix: 16), flags & Self.transientFlags != 0,
        let number = UInt128(row[0], radix: 16)
      else { return nil }
      return try? SocketAddress(packedIPAddress: ByteBuffer(integer: number), port: 0).ipAddress
    }
    self.addresses = addresses.map { address in
      let routes: [(Substring, UInt32?)] = address.isIPv6 ? routes6 : routes4
      let isLinkLocal: Bool = address.host.hasPrefix("169.254.") || address.host.hasPrefix("fe80:")
      let interface: String = Self.interface(ofLabel: address.interface)
      let routers: [UInt32] = defaults4.filter { $0[0] == interface }.compactMap { UInt32($0[2], radix: 16) }
      return Address(
        host: address.host, interface: interface,
        defaultRouteMetric: routes.filter { $0.0 == interface }.compactMap(\.1).min(),
        isLasting: !isLinkLocal && !transient.contains(address.host), mask: address.mask,
        isInRouterSubnet: routers.contains { address.hasInSubnet($0) })
    }
  }
}
