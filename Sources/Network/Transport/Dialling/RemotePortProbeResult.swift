// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore
internal import NIOPosix
package import Trust

/// Whether a program listens at an address.
package enum RemotePortProbeResult: Hashable, Sendable {
  case listening
  /// Connections are refused, as after a process has ended.
  case refused
  /// The machine did not answer in time, or could not be asked.
  case unknown
  /// The address was not tried: the process is reached only through the broker, and may listen nowhere.
  case notTried
}

extension Dialer {
  /// Tests whether a program listens at the address of a process: opens a socket, and closes it at once.
  package func probeRemotePort(
    at address: NetworkAddress, for process: TreePath, within patience: Duration
  ) async -> RemotePortProbeResult {
    if self.broker?.brokerDelay(for: process) == .zero { return .notTried }
    let attempt = ConnectAttempt()
    let bootstrap = ClientBootstrap(group: self.group.next())
      .connectTimeout(TimeAmount(patience))
      .channelInitializer { channel in
        attempt.register(channel)
        return channel.eventLoop.makeSucceededVoidFuture()
      }
    do {
      let channel = try await withTaskCancellationHandler {
        try await bootstrap.connect(host: address.host, port: Int(address.port)).get()
      } onCancel: {
        attempt.cancel()
      }
      channel.close(promise: nil)
      return .listening
    } catch let error as NIOConnectionError {
      let reasons = error.connectionErrors.map { ($0.error as? IOError)?.errnoCode }
      return !reasons.isEmpty && reasons.allSatisfy { $0 == ECONNREFUSED } ? .refused : .unknown
    } catch {
      return (error as? IOError)?.errnoCode == ECONNREFUSED ? .refused : .unknown
    }
  }
}
