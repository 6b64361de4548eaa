// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// The time for which a thread may compute before its long work must pause.
///
/// It counts processor time, because the wall clock cannot tell a long step from an idle thread.
struct WorkSlice {
  private static let duration: TimeAmount = .milliseconds(2)

  private let processorTimeAtEnd: TimeAmount
  /// Reading the processor time needs a system call, which is skipped until the slice can be over.
  private var earliestEnd: NIODeadline

  init(at now: NIODeadline, processorTime: TimeAmount) {
    self.processorTimeAtEnd = processorTime + Self.duration
    self.earliestEnd = now + Self.duration
  }

  mutating func isOver(at now: NIODeadline, processorTime: () -> TimeAmount) -> Bool {
    guard now >= self.earliestEnd else { return false }
    let rest: TimeAmount = self.processorTimeAtEnd - processorTime()
    guard rest > .zero else { return true }
    self.earliestEnd = now + rest
    return false
  }
}
