// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// A message or an enum, described for a user who writes requests.
package struct TypeDescription: Encodable, Sendable {
  private struct Member: Encodable {
    let name: String
    let number: Int32
    var type: String?
    var oneof: String?
    var comment: String?
  }

  private let kind: String
  private let name: String
  private let members: [Member]
  private let comment: String?

  /// - Parameter comments: by the full names of types and members.
  private init(kind: String, name: String, members: [Member], _ comments: [String: [String]]) {
    (self.kind, self.name, self.comment) = (kind, name, comments[name]?.joined(separator: "\n"))
    self.members = members.map { member in
      var member: Member = member
      member.comment = comments["\(name).\(member.name)"]?.joined(separator: "\n")
      return member
    }
  }

  /// Describes the named types, and all types that they use, except the well-known ones.
  package static func all(from names: [String], in pool: DescriptorPool, comments: [String: [String]] = [:])
    -> [TypeDescription]
  {
    var (pending, seen) = (names[...], Set<String>())
    var descriptions: [TypeDescription] = []
    while let name = pending.popFirst() {
      guard seen.insert(name).inserted else { continue }
      if let type = pool.enums[name] {
        let values = type.numbers.sorted { ($0.value, $0.key) < ($1.value, $1.key) }
        descriptions.append(
          Self(kind: "enum", name: name, members: values.map { Member(name: $0, number: $1) }, comments))
      } else if let type = pool.messages[name] {
        let fields = type.fields.values.sorted { $0.number < $1.number }
        let members = fields.map {
          Member(name: $0.name, number: $0.number, type: self.type(of: $0, in: pool), oneof: $0.oneof)
        }
        descriptions.append(Self(kind: "message", name: name, members: members, comments))
        pending += fields.map { (pool.mapEntry(of: $0)?.value ?? $0).typeName }.filter { !WellKnownTypes.contains($0) }
      }
    }
    return descriptions
  }

  /// The type in the style of a schema file.
  package var lines: [String] {
    let members = self.members.flatMap { member -> [String] in
      let declaration = member.type.map { "\($0) \(member.name)" } ?? member.name
      return Self.commentLines(member.comment)
        + ["\(declaration) = \(member.number);" + (member.oneof.map { "  // oneof \($0)" } ?? "")]
    }
    return Self.commentLines(self.comment) + ["\(self.kind) \(self.name) {"] + members.map { "  \($0)" } + ["}"]
  }

  package static func commentLines(_ comment: String?) -> [String] {
    comment?.split(separator: "\n", omittingEmptySubsequences: false).map { $0.isEmpty ? "//" : "// \($0)" } ?? []
  }

  private static func type(of field: Field, in pool: DescriptorPool) -> String {
    func name(_ field: Field) -> String { field.typeName.isEmpty ? "\(field.type)" : field.typeName }
    if let entry = pool.mapEntry(of: field) { return "map<\(name(entry.key)), \(name(entry.value))>" }
    if field.isRepeated { return "repeated \(name(field))" }
    if field.isRequired { return "required \(name(field))" }
    return field.hasPresence && field.oneof == nil && field.type != .message ? "optional \(name(field))" : name(field)
  }
}
