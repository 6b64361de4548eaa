// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import FUSE
internal import Trust

/// How a mount copies its files to this machine.
package struct OfflineMountOptions: Sendable {
  package var copy: OfflineCopy
  /// The configuration of a separate client, which copies files and checks whether a process can be reached.
  package var configuration: ClientConfiguration

  package init(_ copy: OfflineCopy, _ configuration: ClientConfiguration) {
    self.copy = copy
    self.configuration = configuration
    // The calls of this client must fail at once if no process can be reached.
    self.configuration.connectionPatience = .zero
    self.configuration.reconnectionPatience = .zero
  }
}

extension DomainMount {
  /// Timeout of the call that checks whether a process can be reached.
  private static var probeTimeout: Duration { .seconds(5) }

  /// Calls `body` with a tree that uses the copy when no process can be reached. Keeps the copy up to date meanwhile.
  package func withOfflineTree<Result>(
    _ client: Client, _ offline: OfflineMountOptions, _ backgroundWork: BackgroundWork, leases: MountLeases? = nil,
    note: @escaping @Sendable (String) -> Void,
    _ body: (OfflineTree<ClientTree>, @escaping @Sendable () -> OfflineStatus) async throws -> Result
  ) async throws -> Result {
    // Use a separate client, so that the calls of programs do not wait for the files that are being copied.
    try await withClient(client.profile, configuration: offline.configuration) { copier in
      var prober = copier
      prober.timeout = Self.probeTimeout
      let (probe, path) = (prober, self.root.description)
      let reachability = DomainReachability { await probe.canReachDomain(path) }
      await reachability.check()
      let synchronizer = OfflineSynchronizer(
        ClientTree(copier, backgroundWork), offline.copy, reachability,
        OfflineRecoveryCheck(offline.copy.store, asking: copier), note: note
      ) { path, report in
        try await copier.watch(path.description, recursive: true) { try await report($0.events) }
      }
      return try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { await reachability.run() }
        group.addTask { await synchronizer.run() }
        defer { group.cancelAll() }
        return try await body(
          OfflineTree(ClientTree(client, backgroundWork, leases: leases), offline.copy, reachability),
          { synchronizer.status })
      }
    }
  }
}

extension Client {
  /// Whether any process answers, even with a refusal.
  fileprivate func canReachDomain(_ path: String) async -> Bool {
    do {
      _ = try await self.stat(path)
      return true
    } catch {
      guard let error = error as? BlocktreeError else { return false }
      return error.code != .unavailable && error.code != .deadlineExceeded
    }
  }
}
