// SPDX-License-Identifier: Apache-2.0

internal import Links
internal import NIOCore
internal import Transport
internal import Trust

/// Closes the connections that a change of the client's network, or a router, has left dead. The kernel notices each of
/// them only after about 25 seconds, and a call may need several in turn.
struct StaleConnectionSweep: Sendable {
  let shared: SharedClientState

  private static let probeTimeout: Duration = .seconds(1)

  /// Checks all connections whenever a process has failed a health check.
  func run(after failures: AsyncStream<Void>) async {
    let probe: SilentConnectionProbe = SilentConnectionProbe(self.shared.pool)
    await withDiscardingTaskGroup { group in
      for await _ in failures {
        async let silent: [NodeConnection] = Self.silentConnections(in: self.shared.pool)
        // Connections to helpers carry only short requests, and are cheap to replace.
        for helper in await Self.silentConnections(in: self.shared.broker?.pool) { helper.beginGracefulShutdown() }
        // Other connections may carry calls that cannot be repeated, and must survive a short outage.
        for connection in await silent {
          group.addTask {
            if await self.usesFormerAddress(connection) {
              connection.close()
            } else {
              await probe.closeIfDead(connection)
            }
          }
        }
      }
    }
  }

  private static func silentConnections(in pool: ConnectionPool?) async -> [NodeConnection] {
    await withTaskGroup(of: NodeConnection?.self) { group in
      for connection in pool?.connections ?? [] {
        group.addTask { await connection.respondsOrTransfersData(within: Self.probeTimeout) ? nil : connection }
      }
      return await group.reduce(into: []) { if let connection = $1 { $0.append(connection) } }
    }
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
