// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Support

/// Temporary local files that have a name. A program that is asked to terminate removes them first.
package enum UnfinishedFiles {
  private static let names = Mutex<Set<String>>([])

  /// Creates a file by a system call, and notes it in one step. If the program is just ending, creates nothing and
  /// does not return.
  ///
  /// - Returns: the result of the call, which sets `errno` if that is negative.
  static func create(_ name: String, _ systemCall: () -> Int32) -> Int32 {
    let (result, code) = self.names.withLock { names in
      let result = systemCall()
      let code = errno
      if result >= 0 { names.insert(name) }
      return (result, code)
    }
    errno = code
    return result
  }

  /// Forgets a file that has got its final name.
  static func forget(_ name: String) { self.names.withLock { _ = $0.remove(name) } }

  static func discard(_ name: String) {
    self.names.withLock { names in
      if names.remove(name) != nil { LocalFile.withPath(name) { _ = unlink($0) } }
    }
  }

  /// Runs `body` without being interrupted by the end of the program.
  static func withoutTermination(_ body: () throws -> Void) throws {
    try self.names.withLock { _ in try body() }
  }

  /// Removes all temporary files, then calls `end` to terminate the program. Other functions of this type wait
  /// meanwhile.
  package static func discardAll(_ end: () -> Void) {
    self.names.withLock { names in
      for name in names { LocalFile.withPath(name) { _ = unlink($0) } }
      names = []
      end()
    }
  }
}
