// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Foundation
private import Glibc
internal import Signals

/// The command line of the benchmarks.
@main
struct BTBench: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "btbench",
    abstract: "Measures nodes over mutual TLS, and compares them with other systems.",
    subcommands: [
      NodeCommand.self, ClusterCommand.self, ClusterLoadCommand.self, MessagesCommand.self,
      MessageEchoCommand.self, TableCommand.self, DirectoriesCommand.self,
    ],
    defaultSubcommand: NodeCommand.self)

  /// Cancels `body` on SIGINT, SIGTERM and SIGHUP, so that it can clean up. Returns its result if it still completes.
  static func cancelOnSignal<Result: Sendable>(
    _ body: @escaping @Sendable () async throws -> Result
  ) async throws -> Result {
    let signals = Signals.receivedNumbers([SIGINT, SIGTERM, SIGHUP])
    return try await withThrowingTaskGroup(of: Result?.self) { group in
      group.addTask { try await body() }
      group.addTask {
        for await _ in signals { return nil }
        return nil
      }
      if let result = try await group.next() ?? nil {
        group.cancelAll()
        return result
      }
      group.cancelAll()
      do {
        if let result = try await group.next() ?? nil { return result }
      } catch is CancellationError {}
      throw BenchFailure("interrupted")
    }
  }

  /// Prints a line to standard error, so that standard output has only the results.
  static func printProgress(_ text: String) {
    FileHandle.standardError.write(Data("\(text)\n".utf8))
  }

  /// The directory of this program. Resolved only once, because a build may replace the program meanwhile.
  static let programDirectory = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
    .deletingLastPathComponent().path

  /// Makes a new directory, which the caller must remove.
  ///
  /// - Parameter parentDirectory: nil for `$BENCH_DIR`, or for this program's directory if that is not set.
  static func makeWorkDirectory(in parentDirectory: String?) throws -> String {
    let parent = parentDirectory ?? ProcessInfo.processInfo.environment["BENCH_DIR"] ?? self.programDirectory
    try FileManager.default.createDirectory(atPath: parent, withIntermediateDirectories: true)
    var template = Array("\(parent)/bench.XXXXXX".utf8CString)
    guard mkdtemp(&template) != nil else { throw BenchFailure("no temporary directory can be made in \(parent)") }
    return String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
}

/// Why a measurement failed.
struct BenchFailure: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }
}
