// SPDX-License-Identifier: Apache-2.0

internal import JSONSyntax
internal import SwiftProtobuf

/// Converts a message from JSON to the binary format. The parser's limit on depth bounds the recursion.
package struct JSONToBinary {
  private let pool: DescriptorPool

  /// - Throws: `JSONFault` for the syntax, or else ``MappingError``, also for unknown fields.
  package static func convert(_ json: [UInt8], as type: String, in pool: DescriptorPool) throws -> [UInt8] {
    let limit = MappingLimits.inputByteCountMax
    guard json.count <= limit else { throw MappingError.tooLarge(limit: limit) }
    return try JSONToBinary(pool: pool).message(JSONParser.parse(json, depthMax: MappingLimits.depthMax), as: type)
  }

  private func message(_ json: JSONValue, as name: String) throws -> [UInt8] {
    if name == WellKnownTypes.any { return try self.any(json.members()) }
    if let type = WellKnownTypes.exactWrappers[name] {
      let value = try ScalarMapping.wireValue(json, as: type)
      var output: [UInt8] = []
      if !value.isZero { value.write(as: 1, to: &output) }
      return output
    }
    guard let type = WellKnownTypes.generated[name] else { return try self.fields(json.members(), of: name) }
    do { return try type.init(jsonUTF8Bytes: Array(json.source)).serializedBytes() } catch {
      throw MappingError("is not a valid \(name)")
    }
  }

  private func any(_ members: [JSONValue.Member]) throws -> [UInt8] {
    if members.isEmpty { return [] }
    var members = members
    guard let index = members.firstIndex(where: { $0.key.elementsEqual("@type".utf8) }),
      case .string(let url) = members.remove(at: index).value.content, url.contains(UInt8(ascii: "/"))
    else { throw MappingError(#"must have a "@type", such as "type.googleapis.com/shop.Item""#) }
    let name = WellKnownTypes.typeName(inURL: url[...])
    let content: [UInt8]
    if !WellKnownTypes.contains(name) {
      content = try self.fields(members, of: name)
    } else if members.count == 1, members[0].key.elementsEqual("value".utf8) {
      content = try MappingError.within("value") { try self.message(members[0].value, as: name) }
    } else {
      throw MappingError(#"must have only "@type" and "value""#)
    }
    var output: [UInt8] = []
    WireValue(type: .delimited, bytes: url[...]).write(as: 1, to: &output)
    if !content.isEmpty { WireValue(type: .delimited, bytes: content[...]).write(as: 2, to: &output) }
    return output
  }

  private func fields(_ members: [JSONValue.Member], of name: String) throws -> [UInt8] {
    let type = try self.pool.message(name)
    var encoded: [Int32: [UInt8]] = [:]
    var oneofCases: [String: String] = [:]
    for member in members {
      let key = String(utf8: member.key)
      try MappingError.within(key) {
        guard let number = type.numbers[key], let field = type.fields[number] else {
          let extensionName = key.hasPrefix("[") ? String(key.dropFirst().dropLast()) : nil
          throw MappingError("is not a field of \(name)", missingSymbol: extensionName)
        }
        guard encoded.updateValue([], forKey: number) == nil else { throw MappingError("is given twice") }
        let isNullAValue = !field.isRepeated && [WellKnownTypes.value, WellKnownTypes.null].contains(field.typeName)
        if member.value.isNull, !isNullAValue { return }
        if let oneof = field.oneof, let other = oneofCases.updateValue(key, forKey: oneof) {
          throw MappingError("cannot be used with \"\(other)\" of the same oneof")
        }
        for value in try self.occurrences(member.value, of: field) {
          value.write(as: number, to: &encoded[number, default: []])
        }
      }
    }
    if let missing = type.required.first(where: { encoded[$0.number, default: []].isEmpty }) {
      throw MappingError("must have the field \"\(missing.jsonName)\"")
    }
    return encoded.sorted { $0.key < $1.key }.flatMap(\.value)
  }

  private func occurrences(_ json: JSONValue, of field: Field) throws -> [WireValue] {
    if let entry = self.pool.mapEntry(of: field) { return try self.map(json.members(), entry) }
    guard field.isRepeated else {
      let value = try self.value(json, of: field)
      return value.isZero && !field.hasPresence ? [] : [value]
    }
    guard case .array(let elements) = json.content else { throw MappingError("must be an array, in [ and ]") }
    let values = try elements.enumerated().map { index, element in
      try MappingError.within("\(index)") { try self.value(element, of: field) }
    }
    guard field.isPackable, field.prefersPacked, !values.isEmpty else { return values }
    var packed: [UInt8] = []
    for value in values { value.write(to: &packed) }
    return [WireValue(type: .delimited, bytes: packed[...])]
  }

  private func map(_ members: [JSONValue.Member], _ entry: (key: Field, value: Field)) throws -> [WireValue] {
    var keys: Set<WireValue> = []
    return try members.map { member in
      let text = String(utf8: member.key)
      return try MappingError.within(text) {
        var content = JSONValue.Content.string(member.key)
        if entry.key.type == .bool, let isTrue = Bool(text) { content = .bool(isTrue) }
        let key = try ScalarMapping.wireValue(JSONValue(content: content, source: []), as: entry.key.type)
        guard keys.insert(key).inserted else { throw MappingError("is given twice") }
        var output: [UInt8] = []
        key.write(as: 1, to: &output)
        try self.value(member.value, of: entry.value).write(as: 2, to: &output)
        return WireValue(type: .delimited, bytes: output[...])
      }
    }
  }

  private func value(_ json: JSONValue, of field: Field) throws -> WireValue {
    switch field.type {
    case .message, .group: WireValue(type: field.wireType, bytes: try self.message(json, as: field.typeName)[...])
    case .enum: WireValue(type: .varint, bits: UInt64(truncatingIfNeeded: try self.number(json, in: field.typeName)))
    default: try ScalarMapping.wireValue(json, as: field.type)
    }
  }

  private func number(_ json: JSONValue, in enumName: String) throws -> Int32 {
    if json.isNull, enumName == WellKnownTypes.null { return 0 }
    guard let type = self.pool.enums[enumName] else { throw MappingError.unknownType(enumName) }
    if let name = json.text, let number = type.numbers[name] { return number }
    guard let number = json.number?.exactly(Int32.self), !type.isClosed || type.names[number] != nil else {
      throw MappingError("is not a value of \(enumName)")
    }
    return number
  }
}
