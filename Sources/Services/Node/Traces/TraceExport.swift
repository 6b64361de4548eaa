// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Logging
internal import NIOCore
internal import Support
internal import Traces
internal import Transport

/// Sends recorded spans to the collector, while the node runs. A slow or unreachable collector does not delay the node:
/// spans wait as long as there is room, and are sent later.
struct TraceExport: Sendable {
  /// The maximum number of spans in one request.
  private static let batchCountMax = 512
  private static let interval = Duration.seconds(1)
  /// The longest pause between attempts while the collector cannot be reached.
  private static let retryIntervalMax = Duration.seconds(30)
  /// The timeout for one request while the node ends.
  private static let shutdownRequestTimeout = TimeAmount.seconds(1)
  /// While the node ends, no further request begins after this time.
  private static let shutdownTimeout = Duration.seconds(2)

  let recorder: TraceRecorder
  let collector: TraceCollectorClient
  /// The timeout for one request.
  let timeout: TimeAmount
  /// The attributes of this process for the collector.
  let processAttributes: [(key: String, value: String)]
  let logger: Logger

  private enum Outcome {
    case accepted
    /// A retry may succeed.
    case failed(String)
    /// A retry cannot succeed.
    case refused(String)
  }

  /// Runs until the task is cancelled. Then it sends the remaining spans, if that is possible at once.
  func run() async {
    var (batch, pause, isFailing) = ([FinishedSpan](), Self.interval, false)
    await Worker("exporting traces", every: Self.interval, startsAtOnce: true).run { round in
      if batch.isEmpty { batch = self.recorder.dequeue(Self.batchCountMax) }
      var isIdle = batch.count < Self.batchCountMax
      if !batch.isEmpty {
        switch await self.send(batch) {
        case .accepted:
          self.recorder.note(sent: batch.count)
          (batch, pause) = ([], Self.interval)
          if isFailing { self.logger.notice("the collector accepts traces again") }
          isFailing = false
        case .failed where Task.isCancelled: return
        case .failed(let why):
          if !isFailing {
            self.logger.warning(
              "the collector of traces cannot be reached: retrying", metadata: ["error": "\(why)"])
          }
          (isFailing, isIdle, pause) = (true, true, min(pause * 2, Self.retryIntervalMax))
        case .refused(let why):
          if !isFailing { self.logger.warning("the collector refuses traces", metadata: ["error": "\(why)"]) }
          self.recorder.note(dropped: batch.count)
          (batch, isFailing) = ([], true)
        }
      }
      round.interval = isIdle ? pause : .zero
    }
    let end = ContinuousClock.now + Self.shutdownTimeout
    while .now < end {
      if batch.isEmpty { batch = self.recorder.dequeue(Self.batchCountMax) }
      guard !batch.isEmpty, case .accepted = await self.send(batch, isLast: true) else { break }
      self.recorder.note(sent: batch.count)
      batch = []
    }
    self.recorder.note(dropped: batch.count)
  }

  private func send(_ batch: [FinishedSpan], isLast: Bool = false) async -> Outcome {
    do {
      let status = try await self.collector.post(
        OTLPMessage(batch, of: self.processAttributes).json(),
        within: isLast ? Self.shutdownRequestTimeout : self.timeout, isLast: isLast)
      return switch status {
      case 200..<300: .accepted
      // The protocol allows a retry after these.
      case 429, 502, 503, 504: .failed("status \(status)")
      default: .refused("status \(status)")
      }
    } catch {
      return .failed(ReadableErrorText.of(error))
    }
  }
}
