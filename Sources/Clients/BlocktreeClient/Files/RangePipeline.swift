// SPDX-License-Identifier: Apache-2.0

/// Fetches a range of a file in parts, several at a time, and returns them in order. Releasing the pipeline cancels its
/// fetches.
package struct RangePipeline<Part: Sendable>: Sendable {
  package typealias Fetch = @Sendable () async throws -> Part

  /// An iterator has no scope for child tasks, so this object owns the task.
  private final class RunningFetch: Sendable {
    let range: Range<UInt64>
    let start: ContinuousClock.Instant
    let task: Task<(part: Part, end: ContinuousClock.Instant), any Error>

    init(_ range: Range<UInt64>, _ fetch: @escaping Fetch) {
      self.range = range
      self.start = .now
      self.task = Task { (try await fetch(), .now) }
    }

    deinit { self.task.cancel() }
  }

  /// Parts end at multiples of this size, and so at the end of a sector.
  private static var partByteCount: UInt64 { 1 << 20 }

  private var unrequested: Range<UInt64>
  private var running: [RunningFetch] = []
  private var lastWaitEnd: ContinuousClock.Instant?
  private var depth: PipelineDepth

  package init(_ range: Range<UInt64>, depths: ClosedRange<Int>) {
    self.unrequested = range
    self.depth = PipelineDepth(depths)
  }

  /// Returns the next part; nil at the end. After an error, the next call fetches the same part again.
  ///
  /// - Parameter prepare: returns the work that fetches a part. Called in the order of the parts.
  package mutating func next(_ prepare: (Range<UInt64>) async throws -> Fetch) async throws -> Part? {
    while self.running.count < self.depth.count, !self.unrequested.isEmpty {
      let (start, end): (UInt64, UInt64) = (self.unrequested.lowerBound, self.unrequested.upperBound)
      let range: Range<UInt64> = start..<start + min(end - start, Self.partByteCount - start % Self.partByteCount)
      self.running.append(RunningFetch(range, try await prepare(range)))
      self.unrequested = range.upperBound..<end
    }
    guard let first = self.running.first else { return nil }
    let waitStart: ContinuousClock.Instant = .now
    do {
      let (part, end): (Part, ContinuousClock.Instant) = try await withTaskCancellationHandler {
        try await first.task.value
      } onCancel: {
        first.task.cancel()
      }
      self.running.removeFirst()
      // Parts arrive in bursts, so the reader waits only for the first of each.
      if end > waitStart { self.lastWaitEnd = end }
      let wasAwaited: Bool = self.lastWaitEnd.map { $0 > first.start } ?? false
      self.depth.recordRead(taking: end - first.start, wasAwaited: wasAwaited)
      return part
    } catch {
      (self.running, self.unrequested) = ([], first.range.lowerBound..<self.unrequested.upperBound)
      throw error
    }
  }
}
