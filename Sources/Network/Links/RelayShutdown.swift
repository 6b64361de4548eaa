// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Support
internal import Transport
internal import Trust

/// Lets the calls through this process's tunnels end before it stops. A relay cannot write into a tunnel, so it asks
/// the process at the far end to send the GOAWAY.
package struct RelayShutdown: Sendable {
  private let tunnels: TunnelBroker
  private let kept: ReverseConnections
  private let onwardDialer: OnwardDialer

  package init(_ tunnels: TunnelBroker, kept: ReverseConnections, onwardDialer: OnwardDialer) {
    self.tunnels = tunnels
    self.kept = kept
    self.onwardDialer = onwardDialer
  }

  /// The server must still accept connections: a target may dial back.
  ///
  /// - Parameter refusalTime: how long new tunnels are refused at the beginning, so that callers move to other relays.
  ///   If a long call delays the stop beyond that, the relay opens tunnels again, and drains those for at least this
  ///   long at the end. Otherwise callers without another relay could not renew their locks in time.
  package func run(within timeout: Duration, refusingFor refusalTime: Duration = .seconds(1)) async {
    let end: ContinuousClock.Instant = .now + timeout
    let targets: Set<TreePath> = self.tunnels.stopAccepting()
    await withDiscardingTaskGroup { group in
      group.addTask { if (try? await Task.sleep(for: refusalTime)) != nil { self.tunnels.startAccepting() } }
      await self.drainTunnels(to: targets, until: end - refusalTime)
      group.cancelAll()
    }
    await self.drainTunnels(to: self.tunnels.stopAccepting(), until: end)
  }

  private func drainTunnels(to targets: Set<TreePath>, until end: ContinuousClock.Instant) async {
    await withDiscardingTaskGroup { group in
      for target in targets {
        // If a target cannot be asked, its tunnels break as in a crash.
        group.addTask { try? await withTimeout(max(end - .now, .zero)) { try await self.drainTunnels(to: target) } }
      }
    }
  }

  private func drainTunnels(to target: TreePath) async throws {
    let connection: NodeConnection =
      if let kept = self.kept.connection(to: target) { kept } else {
        try await self.onwardDialer.ownConnection(to: target)
      }
    _ = try await Blocktree_V1_LinkService.Client(wrapping: connection.client).drainTunnels(.init())
  }
}
