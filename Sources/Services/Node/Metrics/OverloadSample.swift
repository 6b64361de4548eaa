// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Logging
internal import Support
internal import Telemetry
internal import Transport

private import struct Synchronization.Atomic

/// The numbers of waiting and dropped calls at one moment.
struct OverloadSample: Sendable {
  var waitingReads: Int = 0
  var waitingUploads: Int = 0
  var droppedReads: Int = 0
  var droppedChanges: Int = 0

  var waitingCount: Int { self.waitingReads + self.waitingUploads }
  var droppedCount: Int { self.droppedReads + self.droppedChanges }

  var families: [MetricFamily] {
    func sample(_ kind: String, _ count: Int) -> MetricFamily.Sample {
      MetricFamily.Sample([MetricFamily.Label("kind", kind)], .integer(UInt64(clamping: count)))
    }
    return [
      MetricFamily(
        "blocktree_calls_waiting", .gauge, help: "Expensive reads and new uploads that wait for a turn.",
        [sample("read", self.waitingReads), sample("upload", self.waitingUploads)]),
      MetricFamily(
        "blocktree_calls_dropped_total", .counter,
        help: "Reads and changes that were skipped because their callers had cancelled, disconnected or timed out.",
        [sample("change", self.droppedChanges), sample("read", self.droppedReads)]),
    ]
  }
}

extension OverloadSample {
  init(_ counts: OverloadCounts) {
    self.init(
      waitingReads: counts.waitingReads.load(ordering: .relaxed),
      waitingUploads: counts.uploads.waitingCount,
      droppedReads: counts.droppedReads.load(ordering: .relaxed),
      droppedChanges: counts.droppedChanges.load(ordering: .relaxed) + counts.uploads.droppedCount)
  }
}

/// Logs one warning for each period in which the node is overloaded.
struct OverloadWarning: Sendable {
  let counts: OverloadCounts
  let logger: Logger

  func run() async {
    var detector: OverloadDetector = OverloadDetector()
    await Worker("detecting overload", every: .seconds(1)).run { _ in
      let sample: OverloadSample = OverloadSample(self.counts)
      guard detector.add(sample) else { return }
      self.logger.warning(
        "this node is overloaded: calls arrive faster than it answers them; see docs/operating.md#an-overloaded-node",
        metadata: ["waiting": "\(sample.waitingCount)", "dropped": "\(sample.droppedCount)"])
    }
  }
}
