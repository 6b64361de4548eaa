// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
private import BlocktreeClient

/// Suggests commands for a mistyped command or subcommand.
package enum CommandSuggestion {
  private static let countMax: Int = 3

  /// Words that users know from other programs, and the commands that do the same here.
  private static let synonyms: [String: [String]] = [
    "ls": ["list"], "list": ["ls"], "rm": ["remove"], "remove": ["rm"], "delete": ["rm", "remove"],
    "copy": ["cp"], "move": ["mv"], "upload": ["put"], "download": ["get"], "start": ["run"],
  ]

  /// A line such as `Did you mean 'btrpc backup list'?`. Nil if all commands in the arguments exist, or if no command
  /// is similar.
  ///
  /// - Parameter valueOptions: the options that can precede a command, and take the next argument as their value.
  package static func line(
    for arguments: [String], of program: any ParsableCommand.Type, valueOptions: Set<String> = []
  ) -> String? {
    guard let (path, word, names) = self.unknownCommand(in: arguments, of: program, valueOptions) else { return nil }
    let quoted: [String] = self.nearest(to: word.lowercased(), among: names).prefix(self.countMax).map {
      "'\(([program._commandName] + path + [$0]).joined(separator: " "))'"
    }
    return quoted.isEmpty ? nil : "Did you mean \(quoted.joined(separator: " or "))?"
  }

  /// The arguments without the request for help, if that is for a command which does not exist. Otherwise, the parser
  /// would print the help of the command above, and report success.
  package static func withoutFutileHelp(
    _ arguments: [String], of program: any ParsableCommand.Type, valueOptions: Set<String> = []
  ) -> [String] {
    // The parser also finds -h among other short flags.
    let asksForHelp: Bool = arguments.prefix { $0 != "--" }.contains {
      ["help", "--help"].contains($0) || $0.hasPrefix("-") && !$0.hasPrefix("--") && $0.contains("h")
    }
    guard let (path, word, _) = self.unknownCommand(in: arguments, of: program, valueOptions),
      asksForHelp || word == arguments.first
    else { return arguments }
    return path + [word]
  }

  /// The first word that should name a command but does not, after the commands before it, and the possible names.
  private static func unknownCommand(
    in arguments: [String], of program: any ParsableCommand.Type, _ valueOptions: Set<String>
  ) -> (path: [String], word: String, names: [String])? {
    var path: [String] = []
    var commands: [any ParsableCommand.Type] = program.configuration.subcommands
    var rest: ArraySlice<String> = arguments.prefix { $0 != "--" }
    while !commands.isEmpty, let word = rest.popFirst() {
      if valueOptions.contains(word) { rest = rest.dropFirst() }
      if word.hasPrefix("-") || word == "help" { continue }
      guard let command = commands.first(where: { $0._commandName == word || $0.configuration.aliases.contains(word) })
      else { return (path, word, commands.map { $0._commandName }) }
      path.append(command._commandName)
      commands = command.configuration.subcommands
    }
    return nil
  }

  /// The names that a mistyped word most likely stands for. All must be in lower case.
  package static func nearest(to word: String, among names: [String]) -> [String] {
    let equivalent: [String] = names.filter { self.synonyms[word]?.contains($0) == true }
    guard equivalent.isEmpty else { return equivalent }
    let typed: [UInt8] = Array(word.utf8)
    let distances: [Int] = names.map { self.distance(typed, Array($0.utf8)) }
    guard let least = distances.min(), least <= (typed.count < 6 ? 1 : 2) else { return [] }
    return zip(names, distances).filter { $1 == least }.map { $0.0 }
  }

  /// Swapped letters and an abbreviation each count as one mistake.
  private static func distance(_ typed: [UInt8], _ name: [UInt8]) -> Int {
    let edits: Int = Spelling.distance(typed, name)
    let isSwapped: Bool = edits == 2 && typed.sorted() == name.sorted()
    return isSwapped || typed.count >= 3 && name.starts(with: typed) ? min(edits, 1) : edits
  }
}
