// SPDX-License-Identifier: Apache-2.0

/// Finds the periods in which a node is overloaded, from one sample a second.
///
/// A sample is busy if many calls wait, or if a call was dropped since the previous sample.
struct OverloadDetector: Sendable {
  /// One large copy keeps fewer calls waiting. The alert `BlocktreeOverloaded` has the same limit.
  private static let waitingCountMin: Int = 64
  /// A period begins when busy samples outnumber quiet ones by this many, so a short burst does not count.
  private static let busySamplesToBegin: Int = 5
  /// A period ends after this many quiet samples in a row.
  private static let quietSamplesToEnd: Int = 60

  private enum State: Sendable {
    case normal(busySurplus: Int)
    case overloaded(quietCount: Int)
  }

  private var state: State = .normal(busySurplus: 0)
  private var droppedCount: Int = 0

  /// Returns whether a period of overload begins with this sample.
  mutating func add(_ sample: OverloadSample) -> Bool {
    let isBusy: Bool = sample.waitingCount >= Self.waitingCountMin || sample.droppedCount > self.droppedCount
    self.droppedCount = sample.droppedCount
    switch self.state {
    case .normal(let former):
      let surplus: Int = isBusy ? former + 1 : max(former - 1, 0)
      let begins: Bool = surplus >= Self.busySamplesToBegin
      self.state = begins ? .overloaded(quietCount: 0) : .normal(busySurplus: surplus)
      return begins
    case .overloaded(let former):
      let count: Int = isBusy ? 0 : former + 1
      self.state = count >= Self.quietSamplesToEnd ? .normal(busySurplus: 0) : .overloaded(quietCount: count)
      return false
    }
  }
}
