// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
private import Support
internal import Trust

/// Finds the processes that run on the same machine as the client. Calls to them cross no network.
enum LocalProcesses {
  /// Moves the processes with an address of this machine to the front; otherwise the order stays. This is only a
  /// preference: two machines behind routers can have the same address.
  static func localFirst(
    _ processes: [FoundProcess], hosts: () -> Set<String> = { Self.machineAddresses }
  ) -> [FoundProcess] {
    guard processes.count > 1 else { return processes }
    let hosts = hosts()
    let isHere = processes.map { process in
      let own = process.addresses.compactMap { try? NetworkAddress(parsing: $0).host }
      // A process that is also reachable from elsewhere is located by its other addresses, not by its loopback address.
      let outer = own.filter { !$0.hasPrefix("127.") && $0 != "::1" }
      return outer.isEmpty ? !own.isEmpty : outer.contains { hosts.contains($0) }
    }
    return zip(processes, isHere).filter(\.1).map(\.0) + zip(processes, isHere).filter { !$0.1 }.map(\.0)
  }

  private struct MachineAddressCache {
    var hosts: Set<String> = []
    var expiry = ContinuousClock.now
  }

  private static let machineAddressCache = Mutex(MachineAddressCache())
  private static let addressCacheLifetime = Duration.seconds(10)

  /// The addresses of this machine's network interfaces, cached for ``addressCacheLifetime``.
  private static var machineAddresses: Set<String> {
    self.machineAddressCache.withLock { known in
      if known.expiry <= .now {
        known.hosts = Set(((try? System.enumerateDevices()) ?? []).compactMap { $0.address?.ipAddress })
        known.expiry = .now + self.addressCacheLifetime
      }
      return known.hosts
    }
  }
}
