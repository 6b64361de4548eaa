// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Foundation

/// The load that a load generator must produce.
struct LoadSpecification: Sendable {
  enum Operation: String, Sendable, ExpressibleByArgument {
    /// Durable writes of 4 KiB.
    case put
    /// Linearizable reads of 4 KiB.
    case get
    /// One writer with a short timeout that retries, to find the longest time without success.
    case gap
    /// Transactions that check and replace two files of 100 bytes, in one directory.
    case transact
    /// As `transact`, with the files in two subdirectories.
    case transactAcross
    /// Reads of ten files of 100 bytes as of one moment.
    case snapshot

    /// Whether the load for Blocktree comes from Go, like every load for etcd.
    var isFromGo: Bool { [.transact, .transactAcross, .snapshot].contains(self) }
  }

  let operation: Operation
  /// Whether Blocktree's transactions move replaced files to the trash.
  var keepsTrash: Bool = false
  var inFlight = 1
  var layout = LoadLayout(processes: 1, connectionsPerProcess: 1)
  let loadMilliseconds: Int
  /// The time for preparations before the measurement.
  let preparationMilliseconds: Int

  /// The arguments that both programs from scripts/clusterload take.
  func goArguments(start: Int64) -> [String] {
    [
      "-operation", self.operation.rawValue, "-in-flight", "\(self.inFlight)", "-connections",
      "\(min(self.layout.connectionsPerProcess, self.inFlight))", "-milliseconds", "\(self.loadMilliseconds)", "-at",
      "\(start)",
    ]
  }
}

/// How a load is distributed.
struct LoadLayout: Hashable, Sendable, CustomStringConvertible {
  let processes: Int
  let connectionsPerProcess: Int

  var description: String { "\(self.processes)×\(self.connectionsPerProcess)" }

  /// The layouts to try. The one with several processes shows whether a single process is the bottleneck.
  static func all(for inFlight: Int) -> [LoadLayout] {
    inFlight == 1
      ? [LoadLayout(processes: 1, connectionsPerProcess: 1)]
      : [
        LoadLayout(processes: 1, connectionsPerProcess: 1), LoadLayout(processes: 1, connectionsPerProcess: 8),
        LoadLayout(processes: 2, connectionsPerProcess: 4),
      ]
  }
}

/// A histogram of latencies with classes of 1 %: class i has latencies of up to 1.01^i microseconds.
struct LatencyHistogram: Sendable {
  private(set) var counts: [Int] = []

  private static let bucketRatio = 1.01
  /// The class of latencies of about two years, which no measurement exceeds.
  private static let bucketIndexMax = 3_200

  init(counts: [Int] = []) { self.counts = counts }

  mutating func record(_ latency: Duration) {
    let microseconds = max(latency / .microseconds(1), 1)
    let index = min(Int((log(microseconds) / log(Self.bucketRatio)).rounded(.up)), Self.bucketIndexMax)
    if self.counts.count <= index { self.counts += Array(repeating: 0, count: index + 1 - self.counts.count) }
    self.counts[index] += 1
  }

  mutating func add(_ other: LatencyHistogram) {
    if self.counts.count < other.counts.count {
      self.counts += Array(repeating: 0, count: other.counts.count - self.counts.count)
    }
    for (index, count) in other.counts.enumerated() { self.counts[index] += count }
  }

  var total: Int { self.counts.reduce(0, +) }

  /// The latency in milliseconds that this fraction of the operations does not exceed; 0 without values.
  func quantile(_ fraction: Double) -> Double {
    let rank = Double(self.total) * fraction
    var count = 0
    for (index, own) in self.counts.enumerated() {
      count += own
      if own > 0, Double(count) >= rank { return pow(Self.bucketRatio, Double(index)) / 1_000 }
    }
    return 0
  }
}

/// The result that a load generator prints as one line of JSON.
struct LoadResult: Codable, Sendable {
  var operations: Int
  var failures: Int
  var seconds: Double
  /// The processor time of the load generator itself.
  var processorSeconds: Double
  /// The number of operations in each class of `LatencyHistogram`.
  var latencies: [Int]
  /// The longest time without success; 0 for other operations than `gap`.
  var gapMilliseconds: Double

  var rate: Double { Double(self.operations) / max(self.seconds, 1e-9) }
}
