// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Finds the commands of a shell script whose failure `set -e` ignores: `a` in `a && b`, `! a`, and the jobs of a bare
/// `wait`. The first two are fine in a condition, before `||`, and at the end of a subshell or of the script.
package struct ShellScript {
  private let bytes: [UInt8]
  private var position: Int = 0
  private var faults: [Int] = []
  /// The word that ends the here-document which starts on the next line.
  private var documentEnd: String?

  private init(bytes: [UInt8]) { self.bytes = bytes }

  /// The lines that ignore a failure.
  package static func uncheckedLines(in script: String) -> [String] {
    var scanner = ShellScript(bytes: Array(script.utf8))
    // The patterns of `case` end with a parenthesis, too.
    while scanner.position < scanner.bytes.count { scanner.scanCommands() }
    let lines: [String] = script.components(separatedBy: "\n")
    let numbers: [Int] = scanner.faults.map { scanner.bytes[..<$0].count { $0 == UInt8(ascii: "\n") } }
    return Set(numbers).sorted().map { lines[$0] }
  }

  /// Throws if a program's arguments have a script that relies on `set -e`, but ignores a failure.
  static func check(arguments: [String]) throws {
    for (option, script) in zip(arguments, arguments.dropFirst()) {
      guard option == "-ec" || (option == "-c" && script.contains("set -e")) else { continue }
      let lines: [String] = self.uncheckedLines(in: script)
      guard !lines.isEmpty else { continue }
      throw TestError(
        "'set -e' ignores failures here; write 'a; b', '(! a)' or 'wait $job':\n\(lines.joined(separator: "\n"))")
    }
  }

  /// Reads up to the end of the script or of the current subshell.
  private mutating func scanCommands() {
    // The position of the last `&&` or `!`. It becomes a fault if another command follows its list.
    var suspect: Int?
    var previous: String = ";"
    var isCondition: Bool = false
    while let token = self.nextToken(), token != ")" {
      if token == ";", ["&&", "||", "|"].contains(previous) { continue }
      if previous == ";", token != ";", let start = suspect.take() { self.faults.append(start) }
      let startsCommand: Bool = [";", "&&", "||", "|", "&", "{", "then", "else", "do"].contains(previous)
      switch (token, startsCommand) {
      case ("if", true), ("elif", true), ("while", true), ("until", true): isCondition = true
      case ("then", true), ("do", true): isCondition = false
      case ("&&", _), ("!", true): if !isCondition { suspect = self.position }
      case ("||", _): suspect = nil
      case ("[[", _): while let word = self.nextToken(), word != "]]" {}
      case ("(", _): self.scanCommands()
      case ("wait", true):
        var ahead: ShellScript = self
        if [";", ")", nil].contains(ahead.nextToken()) { self.faults.append(self.position) }
      default: break
      }
      previous = token
    }
  }

  /// The next word or operator. The end of a line is ";".
  private mutating func nextToken() -> String? {
    while self.take(" ") || self.take("\t") || self.take("\\\n") {}
    if self.take("#") { self.skip(to: "\n") }
    guard self.position < self.bytes.count else { return nil }
    if self.isAt("\n"), let end = self.documentEnd.take() { self.skip(to: "\n\(end)\n") }
    if self.take("\n") { return ";" }
    for symbol in ["&&", "||", "<<<", "<<", "<", "|", "&", ";", "(", ")"] where self.take(symbol) {
      if symbol == "<<" {
        let word: String? = self.nextToken()?.filter { $0.isLetter || $0.isNumber || $0 == "_" }
        // A number follows a shift in arithmetic.
        if word?.first?.isLetter == true { self.documentEnd = word }
      }
      return symbol
    }
    let start: Int = self.position
    while self.position < self.bytes.count, !" \t\n&|;()<".utf8.contains(self.bytes[self.position]) {
      self.scanPartOfWord()
    }
    return String(decoding: self.bytes[start..<self.position], as: UTF8.self)
  }

  private mutating func scanPartOfWord() {
    if self.take("$'") {
      while self.position < self.bytes.count, !self.take("'") { self.skipCharacter() }
    } else if self.take("'") {
      self.skip(to: "'")
      self.skipCharacter()
    } else if self.take("\"") {
      while self.position < self.bytes.count, !self.take("\"") {
        if self.take("$(") { self.scanCommands() } else { self.skipCharacter() }
      }
    } else {
      self.skipCharacter()
    }
  }

  private func isAt(_ text: String) -> Bool { self.bytes[self.position...].starts(with: text.utf8) }

  private mutating func take(_ text: String) -> Bool {
    guard self.isAt(text) else { return false }
    self.position += text.utf8.count
    return true
  }

  private mutating func skip(to text: String) {
    while self.position < self.bytes.count, !self.isAt(text) { self.position += 1 }
  }

  private mutating func skipCharacter() {
    self.position = min(self.position + (self.isAt("\\") ? 2 : 1), self.bytes.count)
  }
}
