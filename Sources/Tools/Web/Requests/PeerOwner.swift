// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore

/// Finds the user at the other end of a loopback connection. The kernel lists the owners of sockets for all users.
///
/// Other users of the machine can see the page's one-time address in the process list while the browser starts, and can
/// make a browser send its cookies to a port of their own. So they must not use the page, even with the right secrets.
package enum PeerOwner {
  /// An IPv4 address in the kernel's notation, as a number in the machine's byte order, and the port.
  package struct SocketEndpoint: Hashable, Sendable {
    let address: UInt32
    let port: UInt16

    package init(address: UInt32, port: UInt16) { (self.address, self.port) = (address, port) }

    init?(_ address: SocketAddress?) {
      let bytes = (address?.ipAddress ?? "").split(separator: ".").compactMap { UInt8($0) }
      guard bytes.count == 4, let port = address?.port else { return nil }
      // Network byte order: the kernel prints the address as it is stored in memory.
      self.init(
        address: UInt32(bigEndian: bytes.reduce(0) { $0 << 8 | UInt32($1) }), port: UInt16(clamping: port))
    }

    /// Parses `0100007F:1F90`.
    init?(_ text: Substring) {
      let parts = text.split(separator: ":")
      // An IPv6 socket can have a mapped IPv4 address.
      let mapped = "0000000000000000FFFF0000"
      guard parts.count == 2,
        let address = UInt32(parts[0].hasPrefix(mapped) ? parts[0].dropFirst(mapped.count) : parts[0], radix: 16),
        let port = UInt16(parts[1], radix: 16)
      else { return nil }
      self.init(address: address, port: port)
    }
  }

  /// The user whose socket connects `peer` with `own`, according to `/proc/net/tcp` and `tcp6`; nil if the socket is
  /// not listed.
  package static func user(of peer: SocketEndpoint, connectedTo own: SocketEndpoint, in table: String) -> UInt32? {
    for line in table.split(separator: "\n").dropFirst() {
      let fields = line.split(separator: " ", omittingEmptySubsequences: true)
      // A socket without an inode has no owner any more, and the kernel lists it as root's.
      guard fields.count > 9, fields[9] != "0", SocketEndpoint(fields[1]) == peer, SocketEndpoint(fields[2]) == own
      else { continue }
      return UInt32(fields[7])
    }
    return nil
  }

  /// Whether the other end belongs to this program's user or to root. True if the kernel does not provide the list.
  static func isTrusted(_ channel: any Channel) -> Bool {
    // Our own listening socket is always listed, so an empty list means that the kernel does not provide it.
    guard let table = Self.socketTable(), table.split(separator: "\n").count > 1 else { return true }
    guard let peer = SocketEndpoint(channel.remoteAddress), let own = SocketEndpoint(channel.localAddress),
      let user = Self.user(of: peer, connectedTo: own, in: table)
    else { return false }
    return user == geteuid() || user == 0
  }

  private static let tableByteCountMax = 16 << 20

  private static func socketTable() -> String? {
    self.socketTable("/proc/net/tcp").map { $0 + (self.socketTable("/proc/net/tcp6") ?? "") }
  }

  private static func socketTable(_ path: String) -> String? {
    guard let file = fopen(path, "re") else { return nil }
    defer { fclose(file) }
    var bytes: [UInt8] = []
    var part = [UInt8](repeating: 0, count: 64 << 10)
    while bytes.count < Self.tableByteCountMax {
      let count = fread(&part, 1, part.count, file)
      if count == 0 { break }
      bytes += part.prefix(count)
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}
