// SPDX-License-Identifier: Apache-2.0

import Telemetry
import Testing

@testable import Node

@Suite("Reporting overload")
struct OverloadWarningTests {
  private static let busy = OverloadSample(waitingReads: 32, waitingUploads: 32)
  private static let quiet = OverloadSample(waitingReads: 63)

  /// The numbers of the samples with which a period of overload begins.
  private func beginnings(_ runs: [(sample: OverloadSample, count: Int)]) -> [Int] {
    var detector = OverloadDetector()
    let samples = runs.flatMap { Array(repeating: $0.sample, count: $0.count) }
    return samples.indices.filter { detector.add(samples[$0]) }
  }

  @Test("Each period of overload is reported once, and ends after a quiet minute")
  func periods() {
    #expect(self.beginnings([(Self.busy, 500)]) == [4])
    #expect(
      self.beginnings([(Self.busy, 5), (Self.quiet, 59), (Self.busy, 5), (Self.quiet, 59), (Self.busy, 5)]) == [4])
    #expect(self.beginnings([(Self.busy, 5), (Self.quiet, 60), (Self.busy, 5)]) == [4, 69])
  }

  @Test("Short bursts are not reported, but overload with short gaps is")
  func bursts() {
    #expect(self.beginnings([(Self.busy, 4), (Self.quiet, 4), (Self.busy, 4), (Self.quiet, 100)]).isEmpty)
    #expect(self.beginnings([(Self.busy, 4), (Self.quiet, 1), (Self.busy, 4)]) == [6])
  }

  @Test("Dropped calls count only while their number grows")
  func dropped() {
    #expect(self.beginnings([(OverloadSample(droppedReads: 1_000), 100)]).isEmpty)
    #expect(self.beginnings((1...9).map { (OverloadSample(droppedChanges: $0), 1) }) == [4])
    #expect(self.beginnings((1...9).map { (OverloadSample(droppedReads: $0), 1) }) == [4])
  }

  @Test("The metrics show each count under its own label")
  func metrics() {
    let sample = OverloadSample(waitingReads: 1, waitingUploads: 2, droppedReads: 3, droppedChanges: 4)
    let lines = String(decoding: PrometheusText(sample.families).bytes, as: UTF8.self).split(separator: "\n")
    #expect(
      Set(lines.filter { !$0.hasPrefix("#") }) == [
        #"blocktree_calls_waiting{kind="read"} 1"#, #"blocktree_calls_waiting{kind="upload"} 2"#,
        #"blocktree_calls_dropped_total{kind="read"} 3"#, #"blocktree_calls_dropped_total{kind="change"} 4"#,
      ])
  }
}
