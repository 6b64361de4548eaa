// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// The default route of this machine, and the address that its network sees.
enum DefaultRoute {
  /// The IPv4 address of this machine on the default route; nil when there is no such route.
  static func address() -> String? {
    guard let table = try? OwnerOnlyFiles.readText("/proc/net/route"), let interface = self.interface(in: table) else {
      return nil
    }
    var first: UnsafeMutablePointer<ifaddrs>?
    guard getifaddrs(&first) == 0 else { return nil }
    defer { freeifaddrs(first) }
    var next = first
    while let entry = next {
      next = entry.pointee.ifa_next
      guard String(cString: entry.pointee.ifa_name) == interface, let address = entry.pointee.ifa_addr,
        Int32(address.pointee.sa_family) == AF_INET
      else { continue }
      var host = [CChar](repeating: 0, count: Int(NI_MAXHOST))
      let length = socklen_t(MemoryLayout<sockaddr_in>.size)
      guard getnameinfo(address, length, &host, socklen_t(host.count), nil, 0, NI_NUMERICHOST) == 0 else { continue }
      return String(decoding: host.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
    return nil
  }

  /// The interface of the default route with the lowest metric. The table has a line of names, and then one for each
  /// route: interface, destination, gateway, flags, two counts, metric and mask.
  static func interface(in table: String) -> String? {
    let routes = table.split(separator: "\n").dropFirst().compactMap { line -> (name: String, metric: Int)? in
      let fields = line.split(whereSeparator: \.isWhitespace)
      guard fields.count > 7, fields[1] == "00000000", fields[7] == "00000000", let metric = Int(fields[6]) else {
        return nil
      }
      return (String(fields[0]), metric)
    }
    return routes.min { $0.metric < $1.metric }?.name
  }
}
