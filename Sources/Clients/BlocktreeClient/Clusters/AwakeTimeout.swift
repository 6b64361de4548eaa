// SPDX-License-Identifier: Apache-2.0

internal import Transport

/// A time limit that does not count time in which this program is suspended, for example while the machine sleeps.
package struct AwakeTimeout: Sendable {
  private let deadline: AwakeInstant?
  /// How long the program had been suspended in total when this time limit began.
  private let suspendedTimeAtStart = AwakeInstant.suspendedTimeSinceStart

  /// - Parameter duration: nil for no limit.
  package init(_ duration: Duration? = nil) { self.deadline = duration.map { .now + $0 } }

  package var isOver: Bool { self.deadline.map { $0 <= .now } ?? false }

  /// Corrects the error of a call that started together with this time limit.
  ///
  /// gRPC's timers continue while the program is suspended. A timeout then means only that the answer was lost, so the
  /// call can be retried.
  func adjustedForSuspension(_ error: BlocktreeError) -> BlocktreeError {
    guard error.code == .deadlineExceeded, AwakeInstant.suspendedTimeSinceStart > self.suspendedTimeAtStart else {
      return error
    }
    return BlocktreeError(
      code: .unavailable, message: "This program was suspended, and the answer was lost.", retry: .later)
  }
}
