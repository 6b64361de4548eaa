// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Glibc
internal import Node

/// Finds and runs external programs.
enum ExternalProgram {
  /// The directories in `$PATH`, and those for system programs such as nginx.
  private static let searchDirectories =
    (ProcessInfo.processInfo.environment["PATH"] ?? "/usr/bin:/bin").split(separator: ":").map(String.init)
    + ["/usr/local/sbin", "/usr/sbin", "/sbin"]

  /// The path of a program; nil if it is not installed.
  static func findExecutable(_ name: String) -> String? {
    self.searchDirectories.map { "\($0)/\(name)" }.first { FileManager.default.isExecutableFile(atPath: $0) }
  }

  /// Starts an installed program by name, or any program by path.
  ///
  /// - Parameter log: the file for its standard error. The returned process provides its standard output.
  /// - Throws: ``MissingProgram`` if no program of this name is installed.
  static func start(_ name: String, _ arguments: [String], log: String) throws -> NodeChildProcess {
    guard let path = name.contains("/") ? name : self.findExecutable(name) else {
      throw MissingProgram("\(name) is not installed")
    }
    let environment = ProcessInfo.processInfo.environment
      .filter { !$0.key.hasPrefix("BLOCKTREE_") }.map { "\($0.key)=\($0.value)" }
    return try NodeChildProcess(path, arguments, environment: environment, log: log)
  }

  /// Runs a program to its end, and returns the lines that it printed.
  static func run(_ name: String, _ arguments: [String], log: String) async throws -> [String] {
    let process = try self.start(name, arguments, log: log)
    var lines: [String] = []
    while let line = try await process.line(within: .seconds(600)) { lines.append(line) }
    guard process.pollEnd() == .exited(0) else {
      throw BenchFailure("\(name) failed: \(lines.last ?? "")\(self.tail(of: log))")
    }
    return lines
  }

  /// The last lines of a log, for error messages.
  static func tail(of log: String) -> String {
    guard let text = try? String(contentsOfFile: log, encoding: .utf8), !text.isEmpty else { return "" }
    return "\n" + text.split(separator: "\n").suffix(10).joined(separator: "\n")
  }
}
