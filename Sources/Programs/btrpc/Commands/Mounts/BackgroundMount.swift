// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
private import Glibc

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
    let (pid, output) = try SecondProcess.start(failureText: "cannot start the program that serves the folder") {
      actions, socket in
      posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
      posix_spawn_file_actions_adddup2(&actions, socket, STDOUT_FILENO)
      return [self.markerEnvironmentVariable: "1"]
    }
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
}
