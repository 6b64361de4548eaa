// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Logging
internal import Support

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
