// SPDX-License-Identifier: Apache-2.0

private import FoundationEssentials
private import Glibc

/// The arguments of this program, with its own name first. Use these instead of `CommandLine`.
///
/// Swift looks for the arguments beside the environment, and finds none if a preloaded library has called `setenv`.
/// The program would then print its help, and report success.
package enum ProgramArguments {
  /// The bytes of each argument, which need not be valid text. Ends the program if they cannot be found.
  package static let bytes: [[UInt8]] = {
    if CommandLine.argc > 0 {
      return UnsafeBufferPointer(start: CommandLine.unsafeArgv, count: Int(CommandLine.argc)).compactMap { argument in
        argument.map { Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
      }
    }
    guard let line = FileManager.default.contents(atPath: "/proc/self/cmdline"), line.last == 0 else {
      let message: String = "cannot read the command's arguments; run it without LD_PRELOAD\n"
      _ = write(STDERR_FILENO, message, message.utf8.count)
      exit(1)
    }
    return line.dropLast().split(separator: 0, omittingEmptySubsequences: false).map { Array($0) }
  }()

  package static var texts: [String] { Self.bytes.map { String(decoding: $0, as: UTF8.self) } }

  /// Passes the arguments in the form that `exec` takes.
  package static func withVector<Result>(_ body: ([UnsafeMutablePointer<CChar>?]) -> Result) -> Result {
    let vector: [UnsafeMutablePointer<CChar>?] = Self.bytes.map {
      strdup($0.map { CChar(truncatingIfNeeded: $0) } + [0])
    }
    defer { for argument in vector { free(argument) } }
    return body(vector + [nil])
  }
}
