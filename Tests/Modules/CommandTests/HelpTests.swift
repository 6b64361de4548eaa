// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Testing

@testable import btnode
@testable import btrpc

@Suite("The help of both programs")
struct HelpTests {
  private static let programs: Set<String> = ["btrpc", "btnode"]

  /// A command and all commands below it, each with the words that name it.
  private func commands(
    _ command: any ParsableCommand.Type, below path: [String] = []
  ) -> [(path: [String], command: any ParsableCommand.Type)] {
    let path = path + [command._commandName]
    return [(path, command)] + command.configuration.subcommands.flatMap { self.commands($0, below: path) }
  }

  /// The calls of our programs in a line of shell, without redirections. Operators must have spaces around them.
  private func calls(in line: Substring) -> [[String]] {
    let words = line.matches(of: /'([^']*)'|"([^"]*)"|(\S+)/).map { String($0.1 ?? $0.2 ?? $0.3 ?? "") }
    return words.split { ["|", "||", "&&", "<", ">"].contains($0) }
      .map { Array($0.drop { $0 == "sudo" }) }.filter { Self.programs.contains($0.first ?? "") }
  }

  /// The command that the real parser selects for a call.
  private func parse(_ call: [String]) async throws -> any ParsableCommand.Type {
    let arguments = Array(call.dropFirst())
    return type(
      of: call[0] == "btrpc" ? try await Btrpc.asyncParseAsRoot(arguments) : try BTNode.parseAsRoot(arguments))
  }

  @Test("each command's help begins with one to three examples of it, which the parser accepts")
  func examples() async throws {
    for (path, command) in self.commands(Btrpc.self) + self.commands(BTNode.self) {
      let name = path.joined(separator: " ")
      let lines = command.configuration.discussion.split(separator: "\n", omittingEmptySubsequences: false)
      let examples = lines.dropFirst().prefix { $0.hasPrefix("  ") }
      #expect(lines.first == "EXAMPLES:" && (1...3).contains(examples.count), "\(name)")
      #expect(examples.allSatisfy { !self.calls(in: $0).isEmpty }, "\(name)")

      let own = Set(self.commands(command).map { ObjectIdentifier($0.command) })
      var showsItself = false
      // The explanations can show further commands.
      for line in lines where line.hasPrefix("  ") {
        for call in self.calls(in: line) {
          do {
            let parsed = try await self.parse(call)
            #expect(parsed.configuration.subcommands.isEmpty, "\(name): \(line)")
            if examples.contains(line), own.contains(ObjectIdentifier(parsed)) { showsItself = true }
          } catch {
            Issue.record("\(name): \(line): \(Btrpc.message(for: error))")
          }
        }
      }
      #expect(showsItself, "\(name)")
    }
  }
}
