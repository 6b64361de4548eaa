// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

extension GlobalOptions {
  /// The options with a value that completion needs: they select the domain's processes, or the caller.
  private static let connectionOptions = ["--profile", "--address", "--dns"]

  /// Finds the common options in a command line that is being completed, which is not valid yet. They can be anywhere
  /// before `--`, as `--profile DIR` or `--profile=DIR`. Those that completion does not need are ignored.
  ///
  /// - Parameter words: the words as the shell passes them, without their quotes.
  package init(completing words: [String]) throws {
    var arguments: [String] = []
    var rest = Self.joined(words).prefix { $0 != "--" }
    while let word = rest.popFirst() {
      if word == "--anonymous" || Self.connectionOptions.contains(where: { word.utf8.starts(with: "\($0)=".utf8) }) {
        arguments.append(word)
      } else if Self.connectionOptions.contains(word), let value = rest.popFirst() {
        arguments += [word, value]
      }
    }
    self = try Self.parse(arguments)
  }

  /// Bash splits words at `=` and `:`, and passes these characters as words of their own.
  private static func joined(_ words: [String]) -> [String] {
    var result: [String] = []
    var isOpen = false
    for word in words {
      let isSeparator = !word.isEmpty && word.utf8.allSatisfy { "=:".utf8.contains($0) }
      if isOpen || isSeparator, let last = result.popLast() { result.append(last + word) } else { result.append(word) }
      isOpen = isSeparator
    }
    return result
  }
}
