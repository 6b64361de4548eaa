// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trees
internal import BlocktreeClient
internal import Foundation
private import Glibc
internal import Signals

/// A command that runs under a lock or with a forwarded port, together with all programs that it starts. The lock must
/// not be released, nor the port closed, before they have ended.
///
/// Daemons do not count. A daemon has left the session, closed the descriptors that it inherited, and lost its parent.
final class SupervisedCommand: Sendable {
  private struct State {
    /// The process id of the command; nil before its start.
    var command: pid_t?
    /// Whether a signal came before the start, so that the command must not be started.
    var wasSignalledBeforeStart = false
    /// Whether the terminal has interrupted the command.
    var isInterrupted = false
    /// Whether the command itself has ended. Programs that it has started may still run.
    var hasEnded = false
  }

  private let state = Mutex(State())
  /// Programs that have received a signal. They still count if they look like daemons afterwards.
  private let signalledPrograms = Mutex<Set<pid_t>>([])
  /// The process group in which the command runs.
  private let group: pid_t
  /// A descriptor that all programs of the command inherit, unless they close it. It only serves to recognise them.
  private let markerDescriptor: Int32

  /// How long programs may run after SIGTERM when the lock is lost. They are killed before another client gets it.
  private static let terminationTimeout = Client.lockSafetyMargin * 0.75

  /// - Parameter group: the process group for the command.
  init(in group: pid_t) {
    self.group = group
    var ends: [Int32] = [-1, -1]
    _ = socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends)
    close(ends[1])
    self.markerDescriptor = ends[0]
  }

  deinit { close(self.markerDescriptor) }

  // MARK: Running

  /// Runs a command, and returns when all its programs have ended. Cancelling the task ends them.
  ///
  /// - Returns: the exit status of the command; 128 plus the signal's number if a signal ended it.
  func run(_ command: [String], environment: [String: String]) async throws -> Int32 {
    let id = try self.state.withLock { state in
      if state.wasSignalledBeforeStart { throw CancellationError() }
      let id = try self.start(command, environment)
      state.command = id
      return id
    }
    return await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        Thread.detachNewThread { continuation.resume(returning: self.waitIncludingBackground(for: id)) }
      }
    } onCancel: {
      Thread.detachNewThread { self.end() }
    }
  }

  /// Starts a command with the input, output and terminal of this program.
  private func start(_ command: [String], _ environment: [String: String]) throws -> pid_t {
    var all = ProcessInfo.processInfo.environment.merging(environment) { _, new in new }
    all[LockKeeper.markerEnvironmentVariable] = nil
    var arguments = command.map { LocalFile.withPath($0) { strdup($0) } }
    var variables = all.map { strdup("\($0.key)=\($0.value)") }
    defer { for text in arguments + variables { free(text) } }
    arguments.append(nil)
    variables.append(nil)
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    // Duplicating the descriptor onto itself clears its close-on-exec flag, so the command inherits it.
    posix_spawn_file_actions_adddup2(&actions, self.markerDescriptor, self.markerDescriptor)
    ChildDescriptors.closeAll(except: ChildDescriptors.inherited.union([self.markerDescriptor]), in: &actions)
    var id: pid_t = 0
    let code = ChildSignalSettings.withSpawnAttributes(restoring: [SIGXFSZ, SIGTTOU], joining: self.group) {
      attributes in
      arguments[0].map { posix_spawnp(&id, $0, &actions, attributes, arguments, variables) } ?? ENOMEM
    }
    guard code == 0 else { throw CommandFailure("\(command[0]) does not start: \(String(cString: strerror(code)))") }
    return id
  }

  /// Waits for a command, and for the programs that it leaves in the background.
  private func waitIncludingBackground(for command: pid_t) -> Int32 {
    var status: Int32 = 0
    // Ignore other processes: they are orphans that this program has adopted.
    while true {
      let id = waitpid(-1, &status, 0)
      if id == command || id < 0 && errno != EINTR { break }
    }
    let isInterrupted = self.state.withLock { state in
      state.hasEnded = true
      return state.isInterrupted
    }
    let signal = status & 0x7f
    let result = signal == 0 ? status >> 8 & 0xff : 128 + signal
    // Programs that a shell starts in the background ignore Ctrl-C, and would keep the lock and the terminal. A command
    // that has handled Ctrl-C may have left them running on purpose; then the user must press Ctrl-C again.
    if isInterrupted, result > 128 { self.sendSignal(SIGTERM) }
    var pause: UInt32 = 1_000
    while ChildProcessTree.hasChildrenAfterReaping(), !self.commandPrograms(ChildProcessTree().members).isEmpty {
      usleep(pause)
      pause = min(pause * 2, 100_000)
    }
    return result
  }

  // MARK: Signals

  /// Passes a signal on to all programs of the command, unless the terminal has already sent it to them.
  ///
  /// - Returns: false if the command was not started, and will not be.
  func forward(_ signal: ReceivedSignal) -> Bool {
    let (wasStarted, hasEnded) = self.state.withLock { state in
      if state.command == nil { state.wasSignalledBeforeStart = true }
      if signal.isFromKernel { state.isInterrupted = true }
      return (state.command != nil, state.hasEnded)
    }
    guard wasStarted else { return false }
    // A signal from the terminal has already reached the running command. Pass on only signals from other processes.
    if !signal.isFromKernel {
      self.sendSignal(signal.number)
    } else if hasEnded {
      self.sendSignal(SIGTERM)
    }
    return true
  }

  private func sendSignal(_ number: Int32) {
    let ids = ChildProcessTree.signal(number, self.commandPrograms)
    self.signalledPrograms.withLock { $0.formUnion(ids) }
  }

  private func end() {
    self.sendSignal(SIGTERM)
    let deadline = ContinuousClock.now + Self.terminationTimeout
    while !self.commandPrograms(ChildProcessTree().members).isEmpty {
      if .now >= deadline { self.sendSignal(SIGKILL) }
      usleep(20_000)
    }
  }

  /// The programs of the command that are still running.
  private func commandPrograms(_ members: [ChildProcessTree.Member]) -> [pid_t] {
    guard let command = self.state.withLock({ $0.command }) else { return [] }
    let (own, session, signalled) = (getpid(), getsid(0), self.signalledPrograms.withLock { $0 })
    var programs: [pid_t] = []
    var found: Set<pid_t> = []
    for member in members {
      let isDaemon =
        member.id != command && member.parent == own && member.session != session && !self.hasMarker(member.id)
      let isMeant = member.parent == own ? !isDaemon : found.contains(member.parent)
      if isMeant || signalled.contains(member.id) {
        programs.append(member.id)
        found.insert(member.id)
      }
    }
    return programs
  }

  private func hasMarker(_ id: pid_t) -> Bool {
    func descriptorTarget(_ process: String) -> String? {
      try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\(process)/fd/\(self.markerDescriptor)")
    }
    return descriptorTarget("self").map { $0 == descriptorTarget("\(id)") } ?? false
  }
}
