// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore
internal import Transport
internal import Trust

/// Finds addresses of this machine.
enum LocalAddress {
  /// The ports to choose from. They are below those that the kernel chooses for outgoing connections, so that a stored
  /// port is still free later.
  private static let choosablePorts: ClosedRange<UInt16> = 10_000...29_999
  private static let portAttemptsMax = 64

  /// Replaces port 0 by a free port, because the address will be stored.
  static func withChosenPort(_ address: ListenAddress) throws(NodeError) -> ListenAddress {
    guard address.port == 0 else { return address }
    for _ in 0..<Self.portAttemptsMax {
      let candidate = ListenAddress(host: address.host, port: UInt16.random(in: Self.choosablePorts))
      if try Self.isFree(candidate) { return candidate }
    }
    throw .cannotListen("\(address)", why: "no free port was found")
  }

  /// Whether the address is free. Throws when it is not an address of this machine.
  static func isFree(_ address: ListenAddress) throws(NodeError) -> Bool {
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    hints.ai_flags = AI_PASSIVE
    var found: UnsafeMutablePointer<addrinfo>?
    guard getaddrinfo(address.host, "\(address.port)", &hints, &found) == 0, let found else {
      throw .cannotListen("\(address)", why: "the host is unknown")
    }
    defer { freeaddrinfo(found) }
    let file = socket(
      found.pointee.ai_family, found.pointee.ai_socktype | Int32(SOCK_CLOEXEC.rawValue), found.pointee.ai_protocol)
    guard file >= 0 else { throw NodeError.systemError("socket", "\(address)") }
    defer { close(file) }
    // Set the option that a listening process uses, too. Without it, connections that have just ended would occupy the
    // port.
    var isReused: Int32 = 1
    setsockopt(file, SOL_SOCKET, SO_REUSEADDR, &isReused, socklen_t(MemoryLayout<Int32>.size))
    if bind(file, found.pointee.ai_addr, found.pointee.ai_addrlen) == 0 { return true }
    guard errno == EADDRINUSE || errno == EACCES else { throw NodeError.systemError("bind", "\(address)") }
    return false
  }

  /// Whether an address names a listening socket of this machine itself, and not a router or a proxy in front of it.
  static func names(_ address: NetworkAddress, socket: ListenAddress) throws(NodeError) -> Bool {
    if try address == Self.advertised(for: socket) { return true }
    return socket.isWildcard && address.port == socket.port && Self.isOwnIPAddress(address.host)
  }

  static func isOwnIPAddress(_ host: String) -> Bool {
    (try? SocketAddress(ipAddress: host, port: 0)) != nil
      && (try? Self.isFree(ListenAddress(host: host, port: 0))) != nil
  }

  /// The address that other machines may dial. If the process listens on all addresses, prefers the host by which other
  /// machines reach this one, if known, because few networks can resolve all names.
  static func advertised(
    for address: ListenAddress, reachedAt host: String?
  ) throws(NodeError) -> NetworkAddress {
    if address.isWildcard, let host, let reached = try? NetworkAddress(host: host, port: address.port) {
      return reached
    }
    return try Self.advertised(for: address)
  }

  /// The address that other machines may dial. Uses the machine's name when the process listens on all addresses.
  static func advertised(for address: ListenAddress) throws(NodeError) -> NetworkAddress {
    var host = address.host
    if address.isWildcard {
      guard let name: String = MachineNetwork.hostName else { throw .systemError("gethostname", "\(address)") }
      host = name
    }
    do { return try NetworkAddress(host: host, port: address.port) } catch {
      throw .setting("advertise", expected: NetworkAddress.form)
    }
  }
}
