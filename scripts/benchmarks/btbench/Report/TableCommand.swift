// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Foundation

/// `btbench table`
struct TableCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "table",
    abstract: "Joins the --json results of benchmarks into one table.",
    discussion: """
      Prints a Markdown table of medians, with the lowest and the highest value in parentheses. The ratio of Blocktree \
      to the other system is computed per run. If several files have a row of the same name, the last file wins.
      """)

  @Argument(help: ArgumentHelp("Files that benchmarks wrote with --json.", valueName: "file"), completion: .file())
  var files: [String]

  func run() throws {
    let results = try self.files.map { file in
      do {
        return try JSONDecoder().decode(BenchResults.self, from: Data(contentsOf: URL(fileURLWithPath: file)))
      } catch {
        throw BenchFailure("\(file) is not a benchmark result: \(error)")
      }
    }
    print(JoinedTable(results).markdown)
  }
}

/// The part of a benchmark's JSON file that the table needs. Benchmarks without comparisons have no rows.
struct BenchResults: Decodable, Sendable {
  var machine: Machine?
  var rounds: Int?
  /// Blocktree's figures beside those of other systems. Nil if the file has no such list.
  var rows: [SystemComparisonRow]?
  /// The measurements that failed. Nil if the file has no such list.
  var failures: [String]?
}

/// The rows of several benchmarks, in the order of the files. If several files have a row of the same name, the last
/// one counts.
struct JoinedTable: Sendable {
  private(set) var uniqueRows: [SystemComparisonRow] = []
  /// The machines on which the benchmarks ran, and the measurements that failed.
  private(set) var notes: [String] = []

  init(_ results: [BenchResults]) {
    for result in results {
      for row in result.rows ?? [] {
        if let index = self.uniqueRows.firstIndex(where: { $0.name == row.name }) {
          self.uniqueRows[index] = row
        } else {
          self.uniqueRows.append(row)
        }
      }
    }
    for machine in results.compactMap(\.machine).map(\.text) where !self.notes.contains(machine) {
      self.notes.append(machine)
    }
    self.notes += results.flatMap { $0.failures ?? [] }.map { "Not measured: \($0)" }
  }

  var markdown: String {
    let lines =
      ([SystemComparisonRow.heading, SystemComparisonRow.heading.map { _ in "---" }] + self.uniqueRows.map(\.cells))
      .map { "| \($0.map { $0.replacing("|", with: "\\|") }.joined(separator: " | ")) |" }
    return (lines + self.notes.flatMap { ["", $0.replacing("\n", with: " ")] }).joined(separator: "\n")
  }
}

extension Machine {
  fileprivate var text: String {
    let memory = Format.number((Double(self.memoryByteCount) / Double(1 << 30)).rounded())
    return "\(self.processor), \(self.coreCount) cores, \(memory) GiB, \(self.system); built \(self.build)."
  }
}
