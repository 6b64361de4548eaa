// SPDX-License-Identifier: Apache-2.0

package import Glibc

/// The signal settings of child processes.
package enum ChildSignalSettings {
  /// Provides attributes for `posix_spawn` with which the child blocks no signals.
  ///
  /// Without them, the child inherits the signal mask of the thread that starts it, and threads of Swift's runtime
  /// block nearly all signals. The child also inherits the signals that this program ignores.
  ///
  /// - Parameters:
  ///   - restored: signals that the child must not ignore, besides SIGPIPE, which NIO makes every program ignore.
  ///   - group: the process group that the child joins; 0 for a new one; nil for this program's.
  package static func withSpawnAttributes<Result>(
    restoring restored: [Int32] = [], joining group: pid_t? = nil,
    _ body: (UnsafePointer<posix_spawnattr_t>) throws -> Result
  ) rethrows -> Result {
    var attributes = posix_spawnattr_t()
    posix_spawnattr_init(&attributes)
    defer { posix_spawnattr_destroy(&attributes) }
    var signals = sigset_t()
    sigemptyset(&signals)
    posix_spawnattr_setsigmask(&attributes, &signals)
    for number in restored + [SIGPIPE] { sigaddset(&signals, number) }
    posix_spawnattr_setsigdefault(&attributes, &signals)
    var flags = POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF
    if let group {
      posix_spawnattr_setpgroup(&attributes, group)
      flags |= POSIX_SPAWN_SETPGROUP
    }
    posix_spawnattr_setflags(&attributes, Int16(flags))
    return try body(&attributes)
  }
}
