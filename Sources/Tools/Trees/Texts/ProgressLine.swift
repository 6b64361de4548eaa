// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Synchronization

/// A progress line on the terminal for long transfers. Prints nothing if standard error is not a terminal, or if the
/// transfer takes less than half a second.
package final class ProgressLine: CopyProgress, WorkProgress {
  private struct State {
    var label: String
    var start: ContinuousClock.Instant = .now
    var status: TransferStatus
    var lastDrawn: ContinuousClock.Instant
    var isVisible = false
  }

  private let isEnabled: Bool
  /// False also at a terminal that cannot erase a line.
  private let drawsLine: Bool
  private let state: Mutex<State>

  private static let redrawInterval: Duration = .milliseconds(200)
  /// A copy that ends within this time shows no progress line, so it needs no total.
  private static let countingDelay: Duration = .milliseconds(300)

  /// - Parameter total: the number of bytes to transfer; nil if unknown.
  package init(_ label: String, total: UInt64?, isQuiet: Bool) {
    self.isEnabled = !isQuiet && Terminal.isErrorTerminal
    self.drawsLine = self.isEnabled && !Terminal.isDumb
    self.state = Mutex(
      State(label: label, status: TransferStatus(totalByteCount: total), lastDrawn: .now + .milliseconds(300)))
  }

  /// Nil if no line would be shown, so that the work need not compute its totals.
  package static func forWork(isQuiet: Bool = false) -> ProgressLine? {
    let line: ProgressLine = ProgressLine("", total: nil, isQuiet: isQuiet)
    return line.drawsLine ? line : nil
  }

  package func begin(_ step: String, total: UInt64?) {
    let isVisible: Bool = self.state.withLock { state in
      (state.label, state.start, state.status) = (step, .now, TransferStatus(totalByteCount: total))
      return state.isVisible
    }
    if isVisible { Terminal.writeError("\r\u{1b}[K\(step.prefix(Terminal.width - 1))") }
  }

  /// Adds transferred bytes.
  package func add(_ byteCount: UInt64) {
    self.update { $0.byteCount &+= byteCount }
  }

  /// Adds a completed file.
  package func addFile() {
    self.update { $0.fileCount += 1 }
  }

  package func skip(fileCount: Int, byteCount: UInt64) {
    self.update {
      $0.skippedFileCount += fileCount
      $0.skippedByteCount &+= byteCount
    }
  }

  /// Runs a tree copy, and counts its total meanwhile. Calls `total` only if there is a line to show the result in.
  ///
  /// - Parameters:
  ///   - maySkipFiles: whether the copy skips unchanged files.
  ///   - total: if it fails, the total stays unknown.
  package func copyingTree(
    maySkipFiles: Bool = false, total: @escaping @Sendable () async throws -> CopyTotal,
    copy: () async throws -> Void
  ) async throws {
    guard self.drawsLine else { return try await copy() }
    self.update { $0.maySkipFiles = maySkipFiles }
    defer { self.finish() }
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        try? await Task.sleep(for: Self.countingDelay)
        guard !Task.isCancelled, let total = try? await total() else { return }
        self.update { ($0.totalByteCount, $0.totalFileCount) = (total.byteCount, total.fileCount) }
      }
      defer { group.cancelAll() }
      try await copy()
    }
  }

  /// Replaces the progress line with the result of a copy.
  package func printSummary(hasFailures: Bool) {
    guard self.isEnabled else { return }
    self.finish()
    let state: State = self.state.withLock { $0 }
    Terminal.writeError(state.status.summary(elapsed: state.start.duration(to: .now), hasFailures: hasFailures) + "\n")
  }

  /// Makes a progress callback for one file. It takes the total of copied bytes, which a retry may reset.
  package func makeFileCallback() -> @Sendable (UInt64) -> Void {
    let last = Mutex<UInt64>(0)
    return { byteCount in
      let before = last.withLock { last in
        defer { last = byteCount }
        return last
      }
      self.update { $0.byteCount = $0.byteCount &- before &+ byteCount }
    }
  }

  private func update(_ change: (inout TransferStatus) -> Void) {
    let line = self.state.withLock { state -> String? in
      change(&state.status)
      guard self.drawsLine, state.lastDrawn.duration(to: .now) >= Self.redrawInterval else { return nil }
      state.lastDrawn = .now
      state.isVisible = true
      return state.status.line(label: state.label, elapsed: state.start.duration(to: .now), width: Terminal.width)
    }
    if let line { Terminal.writeError("\r\u{1b}[K\(line)") }
  }

  /// Removes the progress line.
  package func finish() {
    let isVisible = self.state.withLock { state in
      defer { state.isVisible = false }
      return state.isVisible
    }
    if isVisible { Terminal.writeError("\r\u{1b}[K") }
  }
}
