// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import FoundationEssentials
private import Glibc
internal import Signals

/// Starts this program again in the background, to serve a mount.
///
/// The second process runs the same command in a new session, and recognises its role by an environment variable. Until
/// the mount is ready, it prints its errors where the first process does.
enum BackgroundMount {
  private static let markerEnvironmentVariable = "BLOCKTREE_MOUNT_IN_BACKGROUND"

  /// The second process's connection to the first one.
  struct Parent {
    /// Tells the first process that the mount is ready, and closes the connection to it.
    func tellReady() throws {
      var byte: UInt8 = 0
      guard write(STDOUT_FILENO, &byte, 1) == 1 else {
        throw CommandFailure(
          "the command that started the mount has ended")
      }
      let nothing = open("/dev/null", O_RDWR | O_CLOEXEC)
      guard nothing >= 0 else { throw CommandFailure("/dev/null: \(String(cString: strerror(errno)))") }
      dup2(nothing, STDOUT_FILENO)
      close(nothing)
      // The current directory must not prevent a folder from being unmounted.
      chdir("/")
    }
  }

  /// Whether this is the second process.
  static var isBackgroundProcess: Bool { getenv(self.markerEnvironmentVariable) != nil }

  /// In the second process, leaves the terminal of the first, so that Ctrl-C and the terminal's end do not affect it.
  ///
  /// - Returns: nil in the first process.
  static func leaveTerminalIfBackground() -> Parent? {
    guard self.isBackgroundProcess else { return nil }
    setsid()
    return Parent()
  }

  /// Starts the second process, and returns when the mount is ready.
  ///
  /// - Throws: the exit status of the second process, which has printed the error.
  static func start() async throws {
    let (pid, output) = try self.spawn()
    defer { close(output) }
    let status = try await LocalFile.onThread { () -> Int32? in
      var byte: UInt8 = 0
      var count = read(output, &byte, 1)
      while count < 0, errno == EINTR { count = read(output, &byte, 1) }
      if count == 1 { return nil }
      var status: Int32 = 0
      while waitpid(pid, &status, 0) < 0, errno == EINTR {}
      return status
    }
    guard let status else { return }
    // As in shells: 128 plus the number of the signal.
    throw ExitCode(status & 0x7f == 0 ? max(status >> 8 & 0xff, 1) : 128 + status & 0x7f)
  }

  private static func spawn() throws -> (pid: pid_t, output: Int32) {
    var ends: [Int32] = [-1, -1]
    // Not a pipe: from Swift, a pipe cannot be created with close-on-exec set, and another child could inherit it.
    guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
      throw CommandFailure("no socket: \(String(cString: strerror(errno)))")
    }
    defer { close(ends[1]) }
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO)
    let all = ProcessInfo.processInfo.environment.merging([self.markerEnvironmentVariable: "1"]) { _, new in new }
    var variables = all.map { strdup("\($0.key)=\($0.value)") } + [nil]
    defer { for variable in variables { free(variable) } }
    var pid: pid_t = 0
    // Pass the arguments unchanged, byte by byte.
    let code = ChildSignalSettings.withSpawnAttributes {
      posix_spawn(&pid, "/proc/self/exe", &actions, $0, CommandLine.unsafeArgv, &variables)
    }
    guard code == 0 else {
      close(ends[0])
      throw CommandFailure("cannot start the program that serves the folder: \(String(cString: strerror(code)))")
    }
    return (pid, ends[0])
  }
}
