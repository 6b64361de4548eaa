// SPDX-License-Identifier: Apache-2.0

package import NIOCore
private import Support
package import Trust

/// The channels that this process serves through relays, from before their handshakes until they close.
package final class RelayedChannels: Sendable {
  private let entries: Mutex<[ObjectIdentifier: (channel: any Channel, relay: TreePath)]> = Mutex([:])

  package init() {}

  package func add(_ channel: any Channel, via relay: TreePath) {
    let id: ObjectIdentifier = ObjectIdentifier(channel)
    self.entries.withLock { $0[id] = (channel, relay) }
    channel.closeFuture.whenComplete { _ in self.entries.withLock { $0[id] = nil } }
  }

  /// Takes no new calls through this relay, and returns when the running ones have ended.
  package func drain(via relay: TreePath) async throws {
    let channels: [any Channel] = self.entries.withLock { $0.values.filter { $0.relay == relay }.map(\.channel) }
    for channel in channels {
      channel.eventLoop.execute {
        guard let connection = try? channel.pipeline.syncOperations.handler(type: HTTP2Connection.self) else {
          return channel.close(promise: nil)
        }
        connection.end()
      }
    }
    for channel in channels { try await channel.waitUntilClosed() }
  }
}
