// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trees
internal import BlocktreeClient
private import Glibc

/// The reader of standard output has closed it. No error can be printed there.
struct PipeClosed: Error {}

/// This process's standard output and standard error.
enum CommandOutput {
  /// Prints a line. Control characters are escaped on a terminal. Other programs get names with their original bytes.
  static func printLine(_ text: String) throws {
    if Terminal.isOutputTerminal { return try self.write(Terminal.escaped(text) + "\n") }
    try self.write(LocalNameEncoding.bytes(text) + [UInt8(ascii: "\n")])
  }

  /// Prints text unchanged.
  static func write(_ text: String) throws {
    try self.write(Array(text.utf8))
  }

  static func write(_ bytes: [UInt8]) throws {
    let isFull = self.buffer.withLock { buffer in
      buffer.append(contentsOf: bytes)
      return buffer.count >= 64 << 10
    }
    if isFull { try self.flush() }
  }

  /// Writes the buffered output. Call it before other code writes to the same descriptor, and at the end.
  static func flush() throws {
    if let failure = self.postponedFailure.withLock({ exchange(&$0, with: nil) }) { throw failure }
    let bytes = self.buffer.withLock { buffer in
      defer { buffer.removeAll(keepingCapacity: true) }
      return buffer
    }
    if writeAll(bytes, to: STDOUT_FILENO) { return }
    if errno == EPIPE { throw PipeClosed() }
    // Commands print their result after the change.
    FailureOutput.noteMayBeDone()
    throw CommandFailure("standard output: \(String(cString: strerror(errno)))")
  }

  /// Leaves an error to the next ``flush()``, so that lost output still fails the command. A reader that has left is
  /// no error.
  static func flushQuietly() {
    do { try self.flush() } catch {
      if !(error is PipeClosed) { self.postponedFailure.withLock { $0 = error } }
    }
  }

  private static let postponedFailure: Mutex<(any Error)?> = Mutex(nil)
  private static let buffer = Mutex<[UInt8]>([])

  /// Prints a line on standard error.
  static func printError(_ line: String) {
    Terminal.writeError(line + "\n")
  }
}
