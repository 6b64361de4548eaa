// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

private import struct Synchronization.Atomic

/// Repeats writes while no process can be reached. The program may have ended, so the mount has the only copy.
final class OutageRetry: Sendable {
  /// Reads of the file, and all removals, fail meanwhile. So the retries must end if a cluster stays down.
  private static let timeout: Duration = .seconds(3_600)
  private static let pause: Duration = .milliseconds(500)

  private let isStopped: Atomic<Bool> = Atomic(false)

  /// Lets each write fail after its present attempt, so that the mount can end.
  func stop() { self.isStopped.store(true, ordering: .relaxed) }

  /// - Parameter attempt: learns whether it is a retry. An earlier attempt may have had its effect.
  func run<Value>(_ attempt: (_ isRetry: Bool) async throws -> Value) async throws -> Value {
    var timeout: AwakeTimeout?
    while true {
      do { return try await attempt(timeout != nil) } catch let error as BlocktreeError where error.isOutage {
        if timeout?.isOver == true || self.isStopped.load(ordering: .relaxed) { throw error }
        timeout = timeout ?? AwakeTimeout(Self.timeout)
        try await Task.sleep(for: Self.pause)
      }
    }
  }
}

extension BlocktreeError {
  var isOutage: Bool { self.code == .unavailable || self.code == .deadlineExceeded }
}
