// SPDX-License-Identifier: Apache-2.0

internal import NIOPosix
internal import Support
internal import Transport
internal import Trust

/// Recognises processes of earlier releases, even while they wait for a store and answer no call.
package enum ReleaseProbe {
  /// Whether a process is too old for a format level; lower levels count as 3. Nil if it cannot be dialled.
  package static func predates(
    formatLevel: UInt32, _ process: String, at addresses: [String], of profile: Profile, within limit: Duration
  ) async -> Bool? {
    // A process without a store closes the connections of people, but not anonymous ones.
    guard let path = try? TreePath(parsing: process),
      let security = try? TransportSecurity(root: profile.root, identity: nil)
    else { return nil }
    let dialer: Dialer = Dialer(security, group: MultiThreadedEventLoopGroup.singleton)
    return await withTaskGroup(of: Capabilities?.self) { tasks in
      for address in addresses.prefix(NetworkAddress.countMax).compactMap({ try? NetworkAddress(parsing: $0) }) {
        tasks.addTask {
          try? await withTimeout(limit) {
            try await dialer.withConnection(to: address, expecting: path) { await $0.capabilities }
          }
        }
      }
      defer { tasks.cancelAll() }
      for await case let capabilities? in tasks {
        return !capabilities.contains(formatLevel > 3 ? .frozenItems : .sharing)
      }
      return nil
    }
  }
}
