// SPDX-License-Identifier: Apache-2.0

internal import Links
internal import NIOCore
internal import Transport
internal import Trust

/// Closes the connections that a change of the client's network has left dead. The kernel notices each of them only
/// after about 25 seconds, and a call may need several in turn.
struct StaleConnectionSweep: Sendable {
  let shared: SharedClientState

  private static let probeTimeout: Duration = .seconds(1)

  /// Checks all connections. Call it after a process has failed a health check.
  func run() async {
    await withDiscardingTaskGroup { group in
      // Connections to helpers carry only short requests, and are cheap to replace.
      for connection in self.shared.broker?.pool.connections ?? [] {
        group.addTask { if await Self.isSilent(connection) { connection.beginGracefulShutdown() } }
      }
    }
    await withDiscardingTaskGroup { group in
      // Other connections may carry calls that cannot be repeated, and must survive a short outage.
      for connection in self.shared.pool.connections {
        group.addTask {
          if await Self.isSilent(connection), await self.usesFormerAddress(connection) { connection.close() }
        }
      }
    }
  }

  private static func isSilent(_ connection: NodeConnection) async -> Bool {
    await !connection.respondsOrTransfersData(within: Self.probeTimeout)
  }

  /// Whether this machine now reaches the other end from another address.
  private func usesFormerAddress(_ connection: NodeConnection) async -> Bool {
    guard let remote = connection.remoteAddress, let former = connection.localAddress,
      let channel = try? await self.shared.dialer.connectSocket(
        to: remote, timeout: connection.patience(Self.probeTimeout))
    else { return false }
    defer { channel.close(promise: nil) }
    return channel.localAddress?.ipAddress.map { $0 != former.host } ?? false
  }
}
