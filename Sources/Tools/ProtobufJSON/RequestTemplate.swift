// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// Writes a request in JSON with its fields, for a user to fill in. Unchanged, it equals an empty request,
/// except that a message in the first field is present, because such a header usually has the important fields.
package struct RequestTemplate {
  private let pool: DescriptorPool
  private let omitted: Set<String>

  /// - Parameter omitted: the full names of fields to leave out.
  package init(_ pool: DescriptorPool, omitting omitted: Set<String> = []) {
    self.pool = pool
    self.omitted = omitted
  }

  /// Nil for an unknown type, and for a well-known one, which has its own form.
  package func json(of type: String) -> String? { self.object(type, showsHeader: true) }

  private func object(_ type: String, showsHeader: Bool) -> String? {
    guard !WellKnownTypes.contains(type), let message = self.pool.messages[type] else { return nil }
    let fields: [Field] = message.declared.filter { !self.omitted.contains("\(type).\($0.name)") }
    let members: [String] = fields.map { field in
      let isHeader: Bool = showsHeader && field.number == 1 && !field.isRepeated && field.oneof == nil
      return
        "\"\(field.jsonName)\": \((isHeader ? self.object(field.typeName, showsHeader: false) : nil) ?? self.value(field))"
    }
    return "{\(members.joined(separator: ", "))}"
  }

  private func value(_ field: Field) -> String {
    if field.isRepeated { return self.pool.mapEntry(of: field) == nil ? "[]" : "{}" }
    if field.hasPresence { return "null" }
    switch field.type {
    case .string, .bytes: return "\"\""
    case .bool: return "false"
    case .enum:
      return self.pool.enums[field.typeName]?.numbers.filter { $0.value == 0 }.keys.min().map { "\"\($0)\"" } ?? "0"
    default: return "0"
    }
  }
}
