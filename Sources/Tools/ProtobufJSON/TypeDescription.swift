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
  package let name: String
  private let members: [Member]
  private let comment: String?
  /// The number of members that were left out; nil for none.
  package let omittedCount: Int?

  /// - Parameter comments: by the full names of types and members.
  private init(kind: String, name: String, members: [Member], omittedCount: Int, _ comments: [String: [String]]) {
    (self.kind, self.name, self.comment) = (kind, name, comments[name]?.joined(separator: "\n"))
    self.omittedCount = omittedCount > 0 ? omittedCount : nil
    self.members = members.map { member in
      var member: Member = member
      member.comment = comments["\(name).\(member.name)"]?.joined(separator: "\n")
      return member
    }
  }

  /// Describes the named types, and then all types that they use, except the well-known ones.
  ///
  /// - Parameter omitted: the full names of fields and enum values to leave out, with the types that only they use.
  package static func all(
    from names: [String], in pool: DescriptorPool, comments: [String: [String]] = [:],
    omitting omitted: Set<String> = []
  ) -> [TypeDescription] {
    var (pending, seen) = (names[...], Set<String>())
    var descriptions: [TypeDescription] = []
    while let name = pending.popFirst() {
      guard seen.insert(name).inserted else { continue }
      if let type = pool.enums[name] {
        let values: [Member] = type.declared.map { Member(name: $0.name, number: $0.number) }
        let members: [Member] = values.filter { !omitted.contains("\(name).\($0.name)") }
        descriptions.append(
          Self(kind: "enum", name: name, members: members, omittedCount: values.count - members.count, comments))
      } else if let type = pool.messages[name] {
        let fields: [Field] = type.declared.filter { !omitted.contains("\(name).\($0.name)") }
        let members: [Member] = fields.map {
          Member(name: $0.name, number: $0.number, type: self.type(of: $0, in: pool), oneof: $0.oneof)
        }
        let omittedCount: Int = type.declared.count - members.count
        descriptions.append(Self(kind: "message", name: name, members: members, omittedCount: omittedCount, comments))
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
    let end: String = self.omittedCount.map { "}  // and \($0) more" } ?? "}"
    return Self.commentLines(self.comment) + ["\(self.kind) \(self.name) {"] + members.map { "  \($0)" } + [end]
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
