// SPDX-License-Identifier: Apache-2.0

package import SwiftProtobuf

/// The types and methods of some schema files. A missing import is an error only when a message needs its types.
package struct DescriptorPool: Sendable {
  package struct Method: Hashable, Sendable {
    package let service: String
    package let name: String
    package let requestType: String
    package let responseType: String
    package let takesStream: Bool
    package let answersStream: Bool

    package var fullName: String { "\(self.service)/\(self.name)" }
  }

  struct MessageType: Sendable {
    var isMapEntry: Bool = false
    var fields: [Int32: Field] = [:]
    /// The fields in the order of their declarations.
    var declared: [Field] = []
    /// The numbers of the fields, by both of their names.
    var numbers: [String: Int32] = [:]
    var required: [Field] = []

    mutating func add(_ field: Field) {
      guard self.fields[field.number] == nil else { return }
      self.fields[field.number] = field
      self.declared.append(field)
      self.numbers[field.jsonName] = field.number
      if self.numbers[field.name] == nil { self.numbers[field.name] = field.number }
      if field.isRequired { self.required.append(field) }
    }
  }

  struct EnumType: Sendable {
    let numbers: [String: Int32]
    let names: [Int32: String]
    /// The values in the order of their declarations.
    let declared: [(name: String, number: Int32)]
    let isClosed: Bool
  }

  package internal(set) var methods: [Method] = []
  var messages: [String: MessageType] = [Google_Protobuf_Empty.protoMessageName: MessageType()]
  var enums: [String: EnumType] = [:]

  /// The full names of all messages and enums.
  package var typeNames: [String] { Array(self.messages.keys) + self.enums.keys }

  init() {}

  /// - Parameter files: in any order. They override the built-in ``StatusTypes``.
  package init(_ files: [Google_Protobuf_FileDescriptorProto]) throws {
    self = try DescriptorLinker.link(files + [StatusTypes.file])
  }

  func message(_ name: String) throws -> MessageType {
    guard let type = self.messages[name] else { throw MappingError.unknownType(name) }
    return type
  }

  /// The fields of a map's entries; nil if `field` is not a map.
  func mapEntry(of field: Field) -> (key: Field, value: Field)? {
    guard field.isRepeated, field.type == .message, let entry = self.messages[field.typeName], entry.isMapEntry,
      let key = entry.fields[1], let value = entry.fields[2]
    else { return nil }
    return (key, value)
  }
}
