// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Signals
internal import Support

/// A `btnode` that runs as a child process: for the tour, and for tests.
package final class NodeChildProcess: Sendable {
  package let pid: Int32
  /// The reading end for its standard output; does not block.
  private let output: Int32
  private let state = Mutex(State())

  private struct State {
    var received: [UInt8] = []
    /// The status from `waitpid`.
    var status: Int32?
  }

  /// How a process ended.
  package enum End: Hashable, Sendable {
    case exited(Int32)
    case killed(signal: Int32)
  }

  /// The path of the program that this process runs.
  package static var ownExecutable: String {
    var buffer = [CChar](repeating: 0, count: 4_096)
    let count = readlink("/proc/self/exe", &buffer, buffer.count)
    guard count > 0 else { return CommandLine.arguments.first ?? "btnode" }
    return String(decoding: buffer.prefix(count).map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  /// Starts a program, with no signal blocked, and SIGPIPE not ignored.
  ///
  /// - Parameters:
  ///   - environment: the child's environment, in the form `NAME=value`.
  ///   - log: a file to which standard error is appended.
  package init(_ executable: String, _ arguments: [String], environment: [String], log: String) throws(NodeError) {
    var ends: [Int32] = [-1, -1]
    // Use a socket pair, because it can be created so that no child of another thread ever inherits it. A pipe would
    // need `pipe2`, which Swift does not import from the C library.
    let kind = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
    guard socketpair(AF_UNIX, kind, 0, &ends) == 0 else { throw NodeError.systemError("socketpair", executable) }
    defer { close(ends[1]) }
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO)
    posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, log, O_WRONLY | O_CREAT | O_APPEND, 0o600)
    ChildDescriptors.closeAll(in: &actions)
    var argv = ([executable] + arguments).map { strdup($0) }
    var envp = environment.map { strdup($0) }
    defer { for text in argv + envp { free(text) } }
    argv.append(nil)
    envp.append(nil)
    var pid: pid_t = 0
    let code = ChildSignalSettings.withSpawnAttributes { posix_spawn(&pid, executable, &actions, $0, argv, envp) }
    guard code == 0 else {
      close(ends[0])
      throw .system(call: "posix_spawn", path: executable, code: code, text: String(cString: strerror(code)))
    }
    _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
    self.pid = pid
    self.output = ends[0]
  }

  /// Kills the process, if it is still running.
  deinit {
    if self.pollEnd() == nil {
      kill(self.pid, SIGKILL)
      var status: Int32 = 0
      waitpid(self.pid, &status, 0)
    }
    close(self.output)
  }

  /// The next line on standard output; nil when the process has ended, or after the timeout.
  package func line(within timeout: Duration) async throws -> String? {
    let deadline = ContinuousClock.now + timeout
    var backoff = Self.pollBackoff
    while true {
      if let line = self.takeLine() { return line }
      if self.pollEnd() != nil { return self.takeLine() }
      guard ContinuousClock.now < deadline else { return nil }
      try await backoff.sleep()
    }
  }

  private func takeLine() -> String? {
    self.state.withLock { state in
      var buffer = [UInt8](repeating: 0, count: 4_096)
      while true {
        let count = buffer.withUnsafeMutableBytes { read(self.output, $0.baseAddress, $0.count) }
        guard count > 0 else { break }
        state.received += buffer.prefix(count)
      }
      guard let end = state.received.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
      let line = String(decoding: state.received[..<end], as: UTF8.self)
      state.received.removeSubrange(...end)
      return line
    }
  }

  /// Sends a signal, unless the process has ended.
  package func signal(_ number: Int32) {
    if self.pollEnd() == nil { kill(self.pid, number) }
  }

  /// How the process ended; nil while it is running.
  package func pollEnd() -> End? {
    let status = self.state.withLock { state -> Int32? in
      if state.status == nil {
        var status: Int32 = 0
        if waitpid(self.pid, &status, WNOHANG) == self.pid { state.status = status }
      }
      return state.status
    }
    guard let status else { return nil }
    let signal = status & 0x7f
    return signal == 0 ? .exited(status >> 8 & 0xff) : .killed(signal: signal)
  }

  /// Waits for the end; nil after the timeout.
  package func end(within timeout: Duration) async throws -> End? {
    let deadline = ContinuousClock.now + timeout
    var backoff = Self.pollBackoff
    while true {
      if let end = self.pollEnd() { return end }
      guard ContinuousClock.now < deadline else { return nil }
      try await backoff.sleep()
    }
  }

  /// The pauses grow, because frequent polling would slow down a program that is being measured.
  private static let pollBackoff: Backoff = Backoff(from: .milliseconds(2), to: .milliseconds(50))
}
