// SPDX-License-Identifier: Apache-2.0

/// The number of large reads to keep in flight. It grows while a reader waits for a distant process, and shrinks when
/// the reads queue behind each other.
package struct PipelineDepth: Sendable {
  /// A quicker read shows that the process is near.
  private static let distantReadTimeMin: Duration = .milliseconds(10)
  /// A slower read shows that the link is full.
  private static let readTimeMax: Duration = .seconds(1)

  private let limits: ClosedRange<Int>
  private var leastReadTime: Duration?
  package private(set) var count: Int

  package init(_ limits: ClosedRange<Int>) { (self.limits, self.count) = (limits, limits.lowerBound) }

  /// The reads beyond the least number.
  package var growth: Int { self.count - self.limits.lowerBound }

  /// Records a successful read.
  ///
  /// - Parameter wasAwaited: whether a reader had to wait for it.
  package mutating func recordRead(taking time: Duration, wasAwaited: Bool) {
    let least: Duration = min(self.leastReadTime ?? time, time)
    guard exchange(&self.leastReadTime, with: least) != nil else { return }
    if least < Self.distantReadTimeMin || time > min(least * 3, Self.readTimeMax) {
      self.count = max(self.count - 1, self.limits.lowerBound)
    } else if wasAwaited, time < least * 2 {
      self.count = min(self.count + 1, self.limits.upperBound)
    }
  }
}
