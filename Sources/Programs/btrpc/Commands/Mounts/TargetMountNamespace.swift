// SPDX-License-Identifier: Apache-2.0

internal import Trees
private import CLinux
private import Glibc

/// The mount namespace in which `mount -N` makes this program mount.
///
/// The whole process must be in the namespace, because it looks for its folder in the table of mounts. Linux can move
/// only single threads. So this thread moves, and then executes the same command again in this process.
enum TargetMountNamespace {
  private static let markerEnvironmentVariable = "BLOCKTREE_MOUNT_IN_NAMESPACE"

  /// Moves this program to the namespace, and starts it again there. Returns if the process is in the namespace
  /// already.
  ///
  /// - Parameter path: the file of the namespace.
  static func restartInNamespace(_ path: String) throws(CommandFailure) {
    if getenv(self.markerEnvironmentVariable) != nil { return }
    let file = open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { throw self.failure(path) }
    defer { close(file) }
    guard blocktree_enter_mount_namespace(file) == 0 else { throw self.failure(path) }
    setenv(self.markerEnvironmentVariable, "1", 1)
    execv("/proc/self/exe", CommandLine.unsafeArgv)
    throw self.failure("cannot start btrpc in the namespace \(path)")
  }

  private static func failure(_ what: String) -> CommandFailure {
    CommandFailure("\(what): \(String(cString: strerror(errno)))")
  }
}
