// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import Synchronization

/// A progress line on the terminal for long transfers. Prints nothing if standard error is not a terminal, or if the
/// transfer takes less than half a second.
final class Progress: CopyProgress {
  private struct State {
    var byteCount: UInt64 = 0
    var fileCount = 0
    var lastDrawn: ContinuousClock.Instant
    var isVisible = false
    var isSuspended: Bool = false
  }

  private let label: String
  /// The number of bytes to transfer; nil if unknown.
  private let total: UInt64?
  private let isEnabled: Bool
  private let start = ContinuousClock.now
  private let state: Mutex<State>

  private static let redrawInterval: Duration = .milliseconds(200)

  init(_ label: String, total: UInt64?, isQuiet: Bool) {
    self.label = label
    self.total = total
    self.isEnabled = !isQuiet && Terminal.isErrorTerminal
    self.state = Mutex(State(lastDrawn: self.start + .milliseconds(300)))
  }

  /// Adds transferred bytes.
  func add(_ byteCount: UInt64) {
    self.update { $0.byteCount &+= byteCount }
  }

  /// Adds a completed file.
  func addFile() {
    self.update { $0.fileCount += 1 }
  }

  /// Makes a progress callback for one file. It takes the total of copied bytes, which a retry may reset.
  func makeFileCallback() -> @Sendable (UInt64) -> Void {
    let last = Mutex<UInt64>(0)
    return { byteCount in
      let before = last.withLock { last in
        defer { last = byteCount }
        return last
      }
      self.update { $0.byteCount = $0.byteCount &- before &+ byteCount }
    }
  }

  private func update(_ change: (inout State) -> Void) {
    let line = self.state.withLock { state -> String? in
      change(&state)
      guard self.isEnabled, !state.isSuspended, state.lastDrawn.duration(to: .now) >= Self.redrawInterval else {
        return nil
      }
      state.lastDrawn = .now
      state.isVisible = true
      return self.line(state)
    }
    if let line { CommandOutput.writeError("\r\u{1b}[K\(line)") }
  }

  /// Runs `body` without the progress line, which would overwrite a question.
  func whileHidden<Result>(_ body: () async throws -> Result) async rethrows -> Result {
    self.state.withLock { $0.isSuspended = true }
    defer { self.state.withLock { $0.isSuspended = false } }
    self.finish()
    return try await body()
  }

  /// Removes the progress line.
  func finish() {
    let isVisible = self.state.withLock { state in
      defer { state.isVisible = false }
      return state.isVisible
    }
    if isVisible { CommandOutput.writeError("\r\u{1b}[K") }
  }

  private func line(_ state: State) -> String {
    let elapsed = self.start.duration(to: .now)
    let seconds = Double(elapsed.components.seconds) + Double(elapsed.components.attoseconds) / 1e18
    let rate = seconds > 0 ? Double(state.byteCount) / seconds : 0
    var text = Format.size(state.byteCount)
    if let total { text += "/\(Format.size(total))" }
    text += "  \(Format.size(UInt64(min(rate, 1e18))))B/s"
    if state.fileCount > 0 { text += "  \(state.fileCount) files" }
    if let total, total > 0 {
      if let left = Format.timeLeft(byteCount: total - min(state.byteCount, total), bytesPerSecond: rate) {
        text += "  \(left) left"
      }
      text = "\(Self.bar(Double(state.byteCount) / Double(total)))  \(text)"
    }
    let room = max(8, Terminal.width - text.count - 3)
    let label = Terminal.escaped(self.label)
    return "\(label.count > room ? "…" + label.suffix(room - 1) : label)  \(text)"
  }

  private static func bar(_ fraction: Double) -> String {
    let width = 20
    let filled = min(width, max(0, Int(fraction * Double(width))))
    return "[\(String(repeating: "#", count: filled))\(String(repeating: ".", count: width - filled))]"
  }
}
