// SPDX-License-Identifier: Apache-2.0

/// Decides how many batches a copy has in flight. It adds batches as long as they wait for the distance, not for each
/// other.
package struct BatchWindow: Sendable {
  /// One session stream has room for this many full batches.
  static let countMin: Int = 4
  private static let countMax: Int = 16
  /// Quicker batches are on a local network, and slower ones fill a router's queue.
  private static let distantTimes: Range<Duration> = .milliseconds(20)..<Duration.seconds(1)

  package private(set) var count: Int = Self.countMin
  private var shortest: Duration?

  package init() {}

  /// Records a completed batch.
  ///
  /// - Parameter runningCount: the batches in flight when it began, including itself.
  package mutating func record(byteCount: UInt64, runningCount: Int, time: Duration) {
    guard byteCount > CopyLimits.batchByteCountMax / 2 else { return }
    let shortest: Duration = min(self.shortest ?? time, time)
    self.shortest = shortest
    let isDistant: Bool = Self.distantTimes.contains(shortest) && Self.distantTimes.contains(time)
    let wanted: Int = isDistant ? Int(2 * Double(runningCount) * (shortest / time)) : 0
    self.count = min(max(wanted, Self.countMin), Self.countMax)
  }
}
