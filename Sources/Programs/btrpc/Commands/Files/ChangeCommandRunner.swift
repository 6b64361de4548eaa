// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Glibc
internal import Signals

/// Runs a command for each change, one at a time.
final class ChangeCommandRunner: Sendable {
  private struct State {
    var running: SupervisedCommand?
    /// The signal that was received, if any. After that, no further command is started.
    var signal: Int32?
  }

  private let commandLine: [String]
  private let group: pid_t
  private let state = Mutex(State())

  /// - Parameter group: the process group for the commands.
  init(_ commandLine: [String], in group: pid_t) {
    self.commandLine = commandLine
    self.group = group
  }

  final class SharedChanges: Sendable {
    private let quietTime: Duration
    fileprivate let value: Mutex<SettlingChanges>

    init(quietTime: Duration) {
      self.quietTime = quietTime
      self.value = Mutex(SettlingChanges(quietTime: quietTime))
    }

    func removeAll() { self.value.withLock { $0 = SettlingChanges(quietTime: self.quietTime) } }

    /// See ``SettlingChanges/resume(at:)``.
    func resume() -> WatchPosition? { self.value.withLock { $0.resume(at: .now) } }
  }

  /// An answer that takes longer than this may have waited for the end of an outage.
  private static let promptAnswerTime = Duration.seconds(1)

  typealias ReportHandler = @Sendable (WatchEvents) async throws -> Void

  /// Runs the command for each change that a watch reports, when the file is complete; see ``SettlingChanges``.
  ///
  /// - Parameters:
  ///   - watch: passes all reports to its argument. When it ends, the command runs for the remaining changes.
  ///   - note: called with the position up to which all changes are handled, and whether the command has run since the
  ///     last call.
  func run(
    _ changes: SharedChanges, _ client: Client,
    watching watch: @Sendable @escaping (@escaping ReportHandler) async throws -> Void,
    note: @Sendable @escaping (WatchPosition, _ hasRun: Bool) async throws -> Void = { _, _ in }
  ) async throws {
    let (arrivals, arrival) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    try await withThrowingTaskGroup(of: (any Error)?.self) { group in
      defer { group.cancelAll() }
      group.addTask {
        defer {
          changes.value.withLock { $0.end() }
          arrival.finish()
        }
        do {
          try await watch { report in
            while changes.value.withLock({ $0.isFull }) { try await Task.sleep(for: .milliseconds(100)) }
            changes.value.withLock { $0.add(report, at: .now) }
            arrival.yield()
          }
          return nil
        } catch { return error }
      }
      group.addTask {
        var waiting = arrivals.makeAsyncIterator()
        var hasRun = false
        while true {
          if let position = changes.value.withLock({ $0.takeFinishedPosition() }) {
            try await note(position, hasRun)
            hasRun = false
          }
          switch try await Self.next(of: changes, client) {
          case .run(let event):
            try await self.run(for: event)
            changes.value.withLock { $0.finishRunning() }
            hasRun = true
          case .wait(let end): try await Task.sleep(until: end, clock: .continuous)
          case .nothing:
            guard await waiting.next() == nil else { continue }
            try Task.checkCancellation()
            return nil
          }
        }
      }
      var failure: (any Error)?
      for try await ended in group { failure = failure ?? ended }
      if let failure { throw failure }
    }
  }

  /// The next step. Checks in the domain that a file is complete before the command gets it.
  private static func next(of changes: SharedChanges, _ client: Client) async throws -> SettlingChanges.Next {
    var checked: WatchEvent?
    while true {
      try Task.checkCancellation()
      let now = ContinuousClock.now
      let next = changes.value.withLock { changes -> SettlingChanges.Next? in
        guard let event = changes.nextToCheck(at: now), event != checked else { return changes.next(at: now) }
        checked = event
        return nil
      }
      if let next { return next }
      guard let event = checked else { continue }
      let check = await self.check(event, client)
      changes.value.withLock { $0.record(check, of: event, at: .now) }
    }
  }

  private static func check(_ event: WatchEvent, _ client: Client) async -> SettlingChanges.Check {
    let start = ContinuousClock.now
    do {
      let info = try await client.stat(event.path)
      if .now - start > self.promptAnswerTime { return .delayed }
      guard info.id == event.id else { return .missing }
      return info.version > event.version ?? .max ? .changed(version: info.version) : .unchanged
    } catch {
      return (error as? BlocktreeError)?.isOutage == true ? .unreachable : .missing
    }
  }

  private func run(for event: WatchEvent) async throws {
    let command = SupervisedCommand(in: self.group)
    try self.state.withLock { state in
      if let signal = state.signal { throw ExitCode(128 + signal) }
      state.running = command
    }
    defer { self.state.withLock { $0.running = nil } }
    var environment = ["BLOCKTREE_CHANGE": event.kind.rawValue, "BLOCKTREE_PATH": event.path]
    environment["BLOCKTREE_FORMER_PATH"] = event.formerPath ?? ""
    let status = try await command.run(self.commandLine, environment: environment)
    // A cancelled command did not handle the change.
    try Task.checkCancellation()
    // One step, so that a signal either counts here, or finds no command and ends the program.
    try self.state.withLock { state in
      state.running = nil
      if let signal = state.signal { throw ExitCode(128 + signal) }
    }
    if status != 0 {
      CommandOutput.printError(
        Terminal.escaped("btrpc: the command has failed for \(event.path), with status \(status)"))
    }
  }

  /// Passes a signal on to the running command. No further command is started.
  ///
  /// - Returns: false if no command is running.
  func forward(_ signal: ReceivedSignal) -> Bool {
    let running = self.state.withLock { state in
      state.signal = signal.number
      return state.running
    }
    return running?.forward(signal) ?? false
  }
}

extension BlocktreeError {
  /// Whether the error ends when the cluster can be reached again, and has a leader.
  var isOutage: Bool {
    self.code == .unavailable || self.code == .deadlineExceeded || self.reason == .busy || self.reason == .noSuchActor
  }
}
