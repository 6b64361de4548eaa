// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore
private import Support

/// The user at the other end of a loopback connection. The kernel lists the owners of sockets for all users.
///
/// Other users of the machine can see the page's one-time address in the process list while the browser starts, and can
/// make a browser send its cookies to a port of their own. So they must not use the page, even with the right secrets.
package enum PeerOwner: Hashable, Sendable {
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

  case user(UInt32)
  /// The socket is not listed, or the list could not be read.
  case unknown
  /// The system has no list of sockets.
  case unsupported

  private static let tableByteCountMax: Int = 16 << 20

  /// Reads the kernel's tables, which takes milliseconds.
  static func of(_ channel: any Channel) -> PeerOwner {
    guard let peer = SocketEndpoint(channel.remoteAddress), let own = SocketEndpoint(channel.localAddress) else {
      return .unknown
    }
    guard let file = fopen("/proc/net/tcp", "re") else {
      // A lack of descriptors or memory must not admit anyone.
      return errno == ENOENT || errno == EACCES ? .unsupported : .unknown
    }
    guard let table = Self.readAndClose(file) else { return .unknown }
    // Our own listening socket is always listed, so an empty list means that the kernel does not provide it.
    guard table.utf8.count(where: { $0 == UInt8(ascii: "\n") }) > 1 else { return .unsupported }
    let user: UInt32? =
      Self.user(of: peer, connectedTo: own, in: table)
      ?? fopen("/proc/net/tcp6", "re").flatMap(Self.readAndClose).flatMap {
        Self.user(of: peer, connectedTo: own, in: $0)
      }
    return user.map { .user($0) } ?? .unknown
  }

  /// The user whose socket connects `peer` with `own`, according to `/proc/net/tcp` or `tcp6`; nil if the socket is
  /// not listed.
  package static func user(of peer: SocketEndpoint, connectedTo own: SocketEndpoint, in table: String) -> UInt32? {
    for line in table.utf8.split(separator: UInt8(ascii: "\n")).dropFirst() {
      let fields: [Substring] = line.split(separator: UInt8(ascii: " "), maxSplits: 10).map { Substring($0) }
      // A socket without an inode has no owner any more, and the kernel lists it as root's.
      guard fields.count > 9, fields[9] != "0", SocketEndpoint(fields[1]) == peer, SocketEndpoint(fields[2]) == own
      else { continue }
      return UInt32(fields[7])
    }
    return nil
  }

  /// Nil after an error.
  private static func readAndClose(_ file: UnsafeMutablePointer<FILE>) -> String? {
    defer { fclose(file) }
    var bytes: [UInt8] = []
    var part = [UInt8](repeating: 0, count: 64 << 10)
    while bytes.count < Self.tableByteCountMax {
      let count = fread(&part, 1, part.count, file)
      if count == 0 { break }
      bytes += part.prefix(count)
    }
    return ferror(file) == 0 ? String(decoding: bytes, as: UTF8.self) : nil
  }
}

/// Decides whether the other end of a connection belongs to this program's user or to root.
final class TrustedPeers: Sendable {
  private let findOwner: @Sendable (any Channel) -> PeerOwner
  /// The open connections whose owners were found and are trusted. All others are checked for each request.
  private let trusted: Mutex<Set<ObjectIdentifier>> = Mutex([])

  init(findOwner: @escaping @Sendable (any Channel) -> PeerOwner = { PeerOwner.of($0) }) { self.findOwner = findOwner }

  /// Also true if the system has no list of sockets.
  func contains(_ channel: any Channel) -> Bool {
    if self.trusted.withLock({ $0.contains(ObjectIdentifier(channel)) }) { return true }
    let owner: PeerOwner = self.findOwner(channel)
    guard owner == .user(geteuid()) || owner == .user(0) else { return owner == .unsupported }
    self.trusted.withLock { _ = $0.insert(ObjectIdentifier(channel)) }
    // The closure retains the channel, so that no other connection can get its identifier before.
    channel.closeFuture.whenComplete { _ in self.trusted.withLock { _ = $0.remove(ObjectIdentifier(channel)) } }
    return true
  }
}
