// SPDX-License-Identifier: Apache-2.0

internal import CommandParsing
internal import Trees

/// The name of a call, a service or a type, as the user has typed it.
///
/// It stands for each full name that ends in its components. So `Stat`, `FilesystemService/Stat` and
/// `FilesystemService.Stat` all stand for `blocktree.v1.FilesystemService/Stat`.
struct SchemaName: Sendable {
  private static let shownCountMax: Int = 10
  /// Limits the work of comparing spellings.
  private static let comparedLengthMax: Int = 128

  private let text: String

  /// Drops the leading slash of a URL's path, or the leading dot of a descriptor's name.
  init(_ typed: String) { self.text = String(typed.dropFirst(typed.first.map(Self.isSeparator) == true ? 1 : 0)) }

  /// The symbol for a reflection query, in case this is a full name.
  var symbol: String { String(self.text.prefix { $0 != "/" }) }

  func isFullName(_ name: String) -> Bool { self.inTypedForm(name) == self.text }

  /// The full name that this name stands for. A name that is typed in full wins over those that only end in it.
  ///
  /// - Parameter groups: full names. Only the first group with a match counts.
  /// - Throws: an error that names the candidates, unless there is exactly one.
  func resolve(among groups: [[String]]) throws(CommandFailure) -> String {
    if let name = groups.joined().first(where: self.isFullName) { return name }
    for group in groups {
      let matches: Set<String> = Set(group.filter { self.inTypedForm($0).hasSuffix(".\(self.text)") })
      // Most servers have gRPC's health service, which must not take the short names of their own calls.
      let own: Set<String> = matches.filter { !$0.hasPrefix("grpc.health.") }
      if own.count == 1, let name = own.first { return name }
      if matches.count > 1 { throw CommandFailure("\(self.text) is ambiguous; use \(Self.list(matches))") }
      if let name = matches.first { return name }
    }
    let byLastComponent: [String: [String]] = Dictionary(grouping: groups.joined(), by: Self.comparedPart)
    let similar: [String] = CommandSuggestion.nearest(
      to: Self.comparedPart(self.text), among: Array(byLastComponent.keys)
    )
    .flatMap { byLastComponent[$0] ?? [] }
    let advice: String = similar.isEmpty ? "see --list" : "did you mean \(Self.list(Set(similar)))?"
    throw CommandFailure("\(self.text) does not exist; \(advice)")
  }

  private func inTypedForm(_ name: String) -> String { self.text.contains("/") ? name : name.replacing("/", with: ".") }

  private static func isSeparator(_ character: Character) -> Bool { character == "/" || character == "." }

  private static func comparedPart(_ name: String) -> String {
    (name.split(whereSeparator: Self.isSeparator).last ?? "").prefix(Self.comparedLengthMax).lowercased()
  }

  private static func list(_ names: Set<String>) -> String {
    let rest: [String] = names.count > Self.shownCountMax ? ["one of \(names.count - Self.shownCountMax) more"] : []
    return (names.sorted().prefix(Self.shownCountMax) + rest).joined(separator: " or ")
  }
}
