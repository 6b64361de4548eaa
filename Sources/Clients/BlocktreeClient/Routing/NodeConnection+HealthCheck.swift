// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Support
package import Transport

// Decides whether a node has stopped answering. Clients and other nodes use the same rule.
extension NodeConnection {
  package enum HealthCheckResult: Sendable {
    case answered
    /// The check has failed before its timeout, or may be waiting behind other data on a slow connection.
    case inconclusive
    /// The check has timed out, and hardly any data has moved meanwhile.
    case silent
  }

  /// The timeout of a health check passes in this many steps on the event loop. A backlog in this program then delays
  /// the timeout as it delays the answer, and is not blamed on the node.
  private static var probeStepCount: Int { 30 }

  /// - Parameter timeout: must allow for the connection's round trips.
  package func checkHealth(timeout: Duration) async -> HealthCheckResult {
    let former: UInt64? = await self.sentAndReceivedByteCountIfOpen
    let result: HealthCheckResult = await self.sendHealthCheck(timeout: timeout)
    guard result == .silent, let former, let present = await self.sentAndReceivedByteCountIfOpen else { return result }
    return present >= former + ConnectionProgress.progressByteCountMin ? .inconclusive : .silent
  }

  /// Whether the node answers, or enough data still moves on the connection.
  func respondsOrTransfersData(within patience: Duration) async -> Bool {
    await self.checkHealth(timeout: self.patience(patience)) != .silent
  }

  /// Whether a health check ends in time, regardless of other data on the connection.
  func isAlive(within patience: Duration) async -> Bool {
    await self.sendHealthCheck(timeout: self.patience(patience)) != .silent
  }

  private func sendHealthCheck(timeout: Duration) async -> HealthCheckResult {
    let step: Duration = timeout / Self.probeStepCount
    let result: HealthCheckResult? = try? await self.onEventLoop {
      try await race {
        _ = try await Grpc_Health_V1_Health.Client(wrapping: self.client).check(.init())
        return HealthCheckResult.answered
      } against: {
        for _ in 0..<Self.probeStepCount { try await Task.sleep(for: step) }
        return HealthCheckResult.silent
      }
    }
    // An error is an answer, or comes from a connection that is already closed.
    return result ?? .inconclusive
  }
}
