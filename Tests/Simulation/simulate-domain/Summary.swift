// SPDX-License-Identifier: Apache-2.0

import Glibc

/// The counts of all worlds.
struct Summary {
  private(set) var worldCount = 0
  private(set) var failedCount = 0
  private var operationCount = 0
  private var faultCount = 0
  private var pollCount = 0
  private var cachedPollCount = 0
  private var recycledSegmentCount = 0
  private var snapshotCount = 0
  private var catchUpWorldCount: Int = 0
  private var powerLossWorldCount: Int = 0
  private var equalWorldCount: Int = 0
  private var longUploadCount: Int = 0
  private var milliseconds = 0
  /// Combines the hashes of all worlds, in any order.
  private var hash: UInt64 = 0
  var hasFailedJob = false

  /// - Parameter path: a file to which each world has added a line.
  mutating func add(contentsOf path: String) {
    guard let file = fopen(path, "r") else { return }
    defer { fclose(file) }
    var line = [CChar](repeating: 0, count: 200)
    while fgets(&line, Int32(line.count), file) != nil {
      let text = String(decoding: line.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
      let numbers = text.split(whereSeparator: \.isWhitespace).compactMap { UInt64($0) }
      guard numbers.count == 14 else { continue }
      self.worldCount += 1
      self.operationCount += Int(numbers[1])
      self.faultCount += Int(numbers[2])
      self.milliseconds += Int(numbers[3])
      self.failedCount += numbers[4] > 0 ? 1 : 0
      self.hash ^= numbers[5]
      self.pollCount += Int(numbers[6])
      self.cachedPollCount += Int(numbers[7])
      self.recycledSegmentCount += Int(numbers[8])
      self.snapshotCount += Int(numbers[9])
      self.catchUpWorldCount += Int(numbers[10])
      self.powerLossWorldCount += Int(numbers[11])
      self.equalWorldCount += Int(numbers[12])
      self.longUploadCount += Int(numbers[13])
    }
  }

  func isGood(worldCount: UInt64) -> Bool {
    !self.hasFailedJob && self.failedCount == 0 && self.worldCount == Int(worldCount)
  }

  /// - Parameter endsAtFailure: whether worlds are left out after a failure.
  func text(worldCount: UInt64, endsAtFailure: Bool, duration: Duration) -> String {
    let isUnfinished = Int(worldCount) > self.worldCount && !(endsAtFailure && self.failedCount > 0)
    let unfinished = isUnfinished ? ", \(Int(worldCount) - self.worldCount) did not end" : ""
    return "\(self.worldCount) worlds, \(self.failedCount) failed\(unfinished): \(self.operationCount) operations and "
      + "\(self.faultCount) faults in \(self.milliseconds / 1000) virtual seconds, "
      + "\(self.cachedPollCount) of \(self.pollCount) polls from caches, "
      + "\(self.recycledSegmentCount) recycled log segments, \(self.snapshotCount) snapshots, "
      + "\(self.catchUpWorldCount) worlds caught up by differences, \(self.powerLossWorldCount) lost power meanwhile, "
      + "\(self.equalWorldCount) compared all stores, \(self.longUploadCount) uploads of many pieces, "
      + "after \(duration.components.seconds) seconds; hash \(String(self.hash, radix: 16))"
  }
}
