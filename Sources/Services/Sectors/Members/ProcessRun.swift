// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Transport

private import struct Synchronization.Atomic

/// Identifies this run of the process, and detects a second process with the same store and keys, started from a copy
/// of the directory.
///
/// Two such processes could each vote as the same member, and acknowledge entries that the other one lacks. So the one
/// that started later stops. Either of the two or another member may detect the conflict.
package final class ProcessRun: Sendable {
  /// Identifies this run of the process. Larger for later starts if clocks are correct, and never 0.
  package let id: UInt64
  private let earlierDuplicateFound = Atomic(false)

  /// Whether this process must stop, because another one started earlier.
  package var mustStopAsDuplicate: Bool { self.earlierDuplicateFound.load(ordering: .acquiring) }

  /// - Parameter milliseconds: the present time, since 1970 UTC.
  package init(startedAt milliseconds: UInt64) {
    // The random part distinguishes runs that started at the same time.
    self.id = max(1, milliseconds << 20 | .random(in: 0...0xF_FFFF))
  }

  /// Requests that this process stops, if another process that runs as the same member started earlier.
  ///
  /// - Parameter run: identifies the run of the other process; 0 if this process must stop in any case.
  package func stopIfEarlierDuplicate(_ run: UInt64) {
    if run < self.id { self.earlierDuplicateFound.store(true, ordering: .releasing) }
  }

  /// Requests that this process stops, if another process refused it because it started later.
  func stopIfDuplicate(_ refusal: StatusDetails) {
    if refusal.reason == MemberError.runsTwiceReason { self.earlierDuplicateFound.store(true, ordering: .releasing) }
  }
}
