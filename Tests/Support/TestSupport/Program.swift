// SPDX-License-Identifier: Apache-2.0

package import Foundation
private import Signals
import Synchronization
import Testing

/// A child process. Its output goes to files: the program never waits for a reader, and all output is there at the end.
///
/// Releasing this object kills a program that still runs, and all processes that it started. A program that exits by
/// itself must end its own children, so that tests find out whether it does.
package final class Program: Sendable {
  /// The exit status and the output of a program that has ended.
  package struct End: Sendable, CustomStringConvertible {
    /// The exit status, or the negated number of the signal that ended the program.
    package let status: Int32
    package let bytes: Data
    package let errors: String

    package var output: String { String(decoding: self.bytes, as: UTF8.self) }
    package var lines: [String] {
      let lines = self.output.components(separatedBy: "\n")
      return lines.last == "" ? lines.dropLast() : lines
    }
    /// The status, and the last 4,000 characters of the output and of the errors.
    package var description: String {
      "status \(self.status)\n\(self.output.suffix(4_000))\(self.errors.suffix(4_000))"
    }

    /// Decodes the output, which must be one JSON document and nothing else. Fails unless the status is 0.
    package func json<Value: Decodable>(_: Value.Type) throws -> Value {
      guard self.status == 0 else { throw TestError(self.description) }
      return try JSONDecoder().decode(Value.self, from: self.bytes)
    }
  }

  /// How long to wait for a program. A working program never needs that long.
  package static let patience = Duration.seconds(600)
  /// An environment variable that marks all descendants of a program, because they inherit it.
  private static let mark = "STARTED_BY_TEST"

  package let id: Int32
  private let test: Test.ID? = Test.current?.id
  private let scratch: Scratch
  private let log: String
  private let input: FileHandle
  private let state = Mutex(State())

  private struct State {
    /// How many bytes of the output ``Program/line()`` has returned.
    var readCount = 0
    var status: Int32?
  }

  // MARK: Start and end

  /// Starts a program, with no signal blocked or ignored. Its standard input is empty, and stays open until
  /// ``end(within:)``.
  ///
  /// - Parameters:
  ///   - name: a name or a path: see ``path(of:)``.
  ///   - environment: added to this process's own environment, from which Blocktree's settings are removed.
  ///   - log: a file to append standard error to, for programs that share a log.
  ///   - isStoppable: whether a test may pause it. It gets a process group of its own then: when any process ends, the
  ///     kernel may continue all stopped ones of its group, with SIGHUP and SIGCONT.
  package init(
    _ name: String, _ arguments: [String], environment: [String: String] = [:], log: String? = nil,
    isStoppable: Bool = false
  ) throws {
    try ShellScript.check(arguments: arguments)
    if Built.selectedPrograms != nil, environment.keys.contains(where: { $0.hasPrefix("BLOCKTREE_INJECTED_") }) {
      throw TestError("shipped programs ignore injected limits: name \"injected-limits\" in the test's `.needs`")
    }
    self.scratch = try Scratch()
    self.log = log ?? "\(self.scratch.path)/errors"
    var variables = ProcessInfo.processInfo.environment.filter { !$0.key.hasPrefix("BLOCKTREE_") }
    // Scripts start nodes, too.
    variables.merge(EventLoops.added(to: environment)) { _, new in new }
    variables[Self.mark] = self.scratch.path
    (self.id, self.input) = try Self.spawn(
      Self.path(of: name), arguments, variables, output: "\(self.scratch.path)/output", log: self.log,
      hasOwnGroup: isStoppable)
  }

  /// Allows one start at a time: otherwise a child could inherit the write end of another child's input, and keep it
  /// open.
  private static let spawning = Mutex(())

  private static func spawn(
    _ executable: String, _ arguments: [String], _ environment: [String: String], output: String, log: String,
    hasOwnGroup: Bool
  ) throws -> (id: Int32, input: FileHandle) {
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    for (file, path) in [(STDOUT_FILENO, output), (STDERR_FILENO, log)] {
      posix_spawn_file_actions_addopen(&actions, file, path, O_WRONLY | O_CREAT | O_APPEND, 0o600)
    }
    let words = ([executable] + arguments).map { strdup($0) }
    let variables = environment.map { strdup("\($0.key)=\($0.value)") }
    defer { for text in words + variables { free(text) } }
    return try self.spawning.withLock { _ in
      let input = Pipe()
      // Programs that other code starts must not inherit it.
      _ = fcntl(input.fileHandleForWriting.fileDescriptor, F_SETFD, FD_CLOEXEC)
      posix_spawn_file_actions_adddup2(&actions, input.fileHandleForReading.fileDescriptor, STDIN_FILENO)
      ChildDescriptors.closeAll(in: &actions)
      var id: pid_t = 0
      // Restore signals that are ignored because `nohup` or a shell's background job started these tests.
      let group: pid_t? = hasOwnGroup ? 0 : nil
      let code = ChildSignalSettings.withSpawnAttributes(restoring: [SIGHUP, SIGINT, SIGQUIT], joining: group) {
        posix_spawn(&id, executable, &actions, $0, words + [nil], variables + [nil])
      }
      guard code == 0 else { throw TestError("\(executable) does not start: \(String(cString: strerror(code)))") }
      return (id, input.fileHandleForWriting)
    }
  }

  deinit {
    if self.status ?? -1 < 0 { self.killAll() }
  }

  /// Kills the program, if it still runs, and all processes that it started; returns when they are gone.
  package func killAll() {
    if self.isRunning {
      kill(self.id, SIGKILL)
      while self.isRunning { usleep(1_000) }
    }
    let mark = Data("\(Self.mark)=\(self.scratch.path)\0".utf8)
    // A killed process may have started another one just before. Give up at some point: the kernel may fail to end
    // some.
    for _ in 0..<1_000 {
      let processes = ((try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []).compactMap { Int32($0) }
      let left = processes.filter {
        FileManager.default.contents(atPath: "/proc/\($0)/environ")?.find(mark) != nil
      }
      if left.isEmpty { break }
      for id in left { kill(id, SIGKILL) }
      usleep(1_000)
    }
  }

  /// The exit status, as in ``End/status``; nil while the program runs.
  private var status: Int32? {
    self.state.withLock { state in
      var status: Int32 = 0
      var usage: rusage = rusage()
      if state.status == nil, wait4(self.id, &status, WNOHANG, &usage) == self.id {
        if let test { Timed.record(usage, for: test) }
        let signal = status & 0x7f
        state.status = signal == 0 ? status >> 8 & 0xff : -signal
      }
      return state.status
    }
  }

  package var isRunning: Bool { self.status == nil }

  /// Sends a signal, unless the program has ended.
  package func signal(_ number: Int32) {
    if self.isRunning { kill(self.id, number) }
  }

  /// Pauses the program until SIGCONT, and returns when all of its threads have stopped. On a busy machine, some
  /// threads run on for a while after the signal.
  package func pause() {
    self.signal(SIGSTOP)
    while self.isRunning, !self.isStopped { usleep(1_000) }
  }

  private var isStopped: Bool {
    let threads = (try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(self.id)/task")) ?? []
    return threads.allSatisfy { thread in
      guard let stat = FileManager.default.contents(atPath: "/proc/\(self.id)/task/\(thread)/stat") else { return true }
      return String(decoding: stat, as: UTF8.self).split(separator: ")").last?.hasPrefix(" T") ?? false
    }
  }

  /// Closes the standard input, and waits until the program ends. Kills it after `limit`.
  package func end(within limit: Duration = Program.patience) async throws -> End {
    try? self.input.close()
    let start = ContinuousClock.now
    while true {
      if let status = self.status { return End(status: status, bytes: self.output, errors: self.errors) }
      try await self.pause(since: start, limit: limit)
    }
  }

  private func pause(since start: ContinuousClock.Instant, limit: Duration) async throws {
    let waited = ContinuousClock.now - start
    if waited > limit { self.signal(SIGKILL) }
    // Poll less often as time goes on: each wake-up takes processor time from the program.
    try await Task.sleep(for: min(.milliseconds(2) + waited / 20, .milliseconds(25)))
  }

  // MARK: Output

  /// The standard output so far.
  package var output: Data { FileManager.default.contents(atPath: "\(self.scratch.path)/output") ?? Data() }

  /// The standard error so far, including that of other programs with the same log.
  package var errors: String {
    String(decoding: FileManager.default.contents(atPath: self.log) ?? Data(), as: UTF8.self)
  }

  /// The next line of output; nil if the program has ended without another one. Kills the program after ``patience``.
  package func line() async throws -> String? {
    let start = ContinuousClock.now
    while true {
      // Check this first: the program may print a line and end in between.
      let hasEnded = !self.isRunning
      if let line = self.takeLine() { return line }
      if hasEnded { return nil }
      try await self.pause(since: start, limit: Self.patience)
    }
  }

  private func takeLine() -> String? {
    self.state.withLock { state in
      let rest = self.output.dropFirst(state.readCount)
      guard let end = rest.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
      state.readCount = end + 1
      return String(decoding: rest[..<end], as: UTF8.self)
    }
  }

  // MARK: Running to the end

  /// Runs a program to its end.
  package static func run(
    _ name: String, _ arguments: [String], environment: [String: String] = [:]
  ) async throws -> End {
    try await Program(name, arguments, environment: environment).end()
  }

  /// Runs a program to its end, and fails unless the status is 0.
  @discardableResult
  package static func succeed(
    _ name: String, _ arguments: [String], environment: [String: String] = [:]
  ) async throws -> End {
    let end = try await self.run(name, arguments, environment: environment)
    guard end.status == 0 else { throw TestError("\(name) \(arguments.joined(separator: " ")): \(end)") }
    return end
  }

  // MARK: Finding programs

  /// Finds a program of this package or of the system by its name. Returns a path unchanged.
  package static func path(of name: String) throws -> String {
    if name.contains("/") { return name }
    if let folder = Built.selectedPrograms, ["btnode", "btrpc"].contains(name) { return "\(folder)/\(name)" }
    // Programs that manage the network are in no ordinary user's PATH.
    let folders = try Built.folders + ["/usr/sbin", "/sbin", "/usr/bin", "/bin"].map { URL(filePath: $0) }
    let places = folders.map { $0.appending(path: name).path(percentEncoded: false) }
    guard let found = places.first(where: { FileManager.default.isExecutableFile(atPath: $0) }) else {
      throw TestError("\(name) is neither built nor installed: name it in the test's `.needs`")
    }
    return found
  }
}
