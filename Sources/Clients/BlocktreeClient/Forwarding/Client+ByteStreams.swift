// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Links
internal import NIOCore
internal import Transport
internal import Trust

extension Client {
  /// Opens a connection to the server of a process, which then waits for a TLS handshake. Any TLS client can make that
  /// handshake. The process sees that client's certificate, not the one of this profile.
  ///
  /// A regular connection of this client is used first. It proves which process answers at the address, and shows
  /// whether the process can be reached directly or needs a relay.
  ///
  /// - Parameter refresh: whether to look up the process again, if it is not connected yet.
  /// - Returns: a channel that has not read any data, with `autoRead` off. The caller owns it.
  func byteStream(to process: TreePath, refresh: Bool) async throws -> any Channel {
    let shared = self.core.shared
    // Reuse an open connection. Looking up the process would need the processes above it, which may be unreachable.
    let open = shared.pool.connections.first { $0.peer.path == process && $0.isUsable }
    let guide = if let open { open } else { try await self.processConnection(to: "\(process)", refresh: refresh) }
    if guide.kind == .dialled, let address = guide.remoteAddress {
      do { return try await shared.dialer.connectSocket(to: address) } catch {
        // The process may have moved. Close the existing connection, which would notice that only after a while.
        guide.close()
        throw error
      }
    }
    guard let broker = shared.broker else { throw ConnectionError.closed }
    do { return try await broker.channel(to: process).channel } catch let error as LinkError {
      throw BlocktreeError(RPCError(error))
    }
  }
}
