// SPDX-License-Identifier: Apache-2.0

internal import JSONSyntax
internal import SwiftProtobuf

/// Converts a message from the binary format to one line of JSON, with fields in the order of their numbers.
package struct BinaryToJSON: Sendable {
  package private(set) var json: [UInt8] = []
  /// The types in an `Any` that the descriptors do not have. Their content appears as `"@value"`, in base64.
  package private(set) var missingTypes: Set<String> = []
  /// Whether fields were left out because the descriptors do not have them.
  package private(set) var hasUnknownFields: Bool = false
  private let pool: DescriptorPool
  private var depth: Int = 0

  /// - Throws: ``MappingError``.
  package init(_ bytes: [UInt8], as type: String, in pool: DescriptorPool) throws {
    let limit = MappingLimits.inputByteCountMax
    guard bytes.count <= limit else { throw MappingError.tooLarge(limit: limit) }
    self.pool = pool
    try self.message([WireValue(type: .delimited, bytes: bytes[...])], as: type)
  }

  private mutating func write(_ text: String) throws {
    let limit = MappingLimits.outputByteCountMax
    guard self.json.count + text.utf8.count <= limit else { throw MappingError.tooLarge(limit: limit) }
    self.json += text.utf8
  }

  private mutating func writeKey(_ quoted: String) throws {
    try self.write(self.json.last == UInt8(ascii: "{") ? "\(quoted):" : ",\(quoted):")
  }

  /// - Parameter parts: the occurrences of the message, which are merged.
  private mutating func message(_ parts: [WireValue], as name: String) throws {
    guard self.depth <= MappingLimits.depthMax else { throw MappingError.tooDeep }
    self.depth += 1
    defer { self.depth -= 1 }
    if let type = WellKnownTypes.generated[name] {
      let bytes = parts.flatMap(\.bytes)
      // SwiftProtobuf refuses a `Value` without a kind, which Python's servers send for null.
      if name == WellKnownTypes.value, bytes.isEmpty { return try self.write("null") }
      var options = JSONEncodingOptions()
      options.useDeterministicOrdering = true
      guard let text = try? type.init(serializedBytes: bytes).jsonString(options: options) else {
        throw MappingError("is not a valid \(name)")
      }
      return try self.write(text)
    }
    try self.write("{")
    if name == WellKnownTypes.any { try self.any(parts) } else { try self.fields(parts, of: name) }
    try self.write("}")
  }

  private mutating func any(_ parts: [WireValue]) throws {
    let url = try WireReader.values(of: 1, .delimited, in: parts).last ?? WireValue(type: .delimited)
    let content = try WireReader.values(of: 2, .delimited, in: parts).last ?? WireValue(type: .delimited)
    if url.isZero, content.isZero { return }
    try self.write(#""@type":"# + ScalarMapping.json(url, as: .string))
    let name = WellKnownTypes.typeName(inURL: url.bytes)
    if WellKnownTypes.contains(name) {
      try self.write(#","value":"#)
      try self.message([content], as: name)
    } else if self.pool.messages[name] != nil {
      try self.fields([content], of: name)
    } else {
      self.missingTypes.insert(name)
      try self.write(#","@value":"# + ScalarMapping.json(content, as: .bytes))
    }
  }

  /// Groups the values of a message by field. A case of a oneof discards the earlier case.
  private mutating func occurrences(
    in parts: [WireValue], of type: DescriptorPool.MessageType
  ) throws -> [Int32: [WireValue]] {
    var values: [Int32: [WireValue]] = [:]
    var oneofCases: [String: Int32] = [:]
    try WireReader.forEachField(in: parts) { number, value in
      switch type.fields[number] {
      case let field? where value.type == field.wireType:
        if let oneof = field.oneof, let other = oneofCases.updateValue(number, forKey: oneof), other != number {
          values[other] = nil
        }
        values[number, default: []].append(value)
      case let field? where value.type == .delimited && field.isPackable:
        values[number, default: []] += try MappingError.within(field.jsonName) {
          try WireReader.unpack(value.bytes, as: field.wireType)
        }
      default: self.hasUnknownFields = true
      }
    }
    return values
  }

  private mutating func fields(_ parts: [WireValue], of name: String) throws {
    let type = try self.pool.message(name)
    for (number, values) in try self.occurrences(in: parts, of: type).sorted(by: { $0.key < $1.key }) {
      guard let field = type.fields[number], let last = values.last,
        field.isRepeated || field.hasPresence || !last.isZero
      else { continue }
      try self.writeKey(ScalarMapping.quoted(field.jsonName))
      try MappingError.within(field.jsonName) {
        if let entry = self.pool.mapEntry(of: field) { return try self.map(values, entry) }
        guard field.isRepeated else { return try self.value(values, of: field) }
        for (index, value) in values.enumerated() {
          try self.write(index == 0 ? "[" : ",")
          try MappingError.within("\(index)") { try self.value([value], of: field) }
        }
        try self.write("]")
      }
    }
  }

  private mutating func map(_ entries: [WireValue], _ fields: (key: Field, value: Field)) throws {
    var latest: [[UInt8]: WireValue] = [:]
    for entry in entries {
      let key = try WireReader.values(of: 1, fields.key.wireType, in: [entry]).last
      let text = try ScalarMapping.json(key ?? WireValue(type: fields.key.wireType), as: fields.key.type)
      latest[Array((text.utf8.first == UInt8(ascii: "\"") ? text : "\"\(text)\"").utf8)] = entry
    }
    try self.write("{")
    for (key, entry) in latest.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
      try self.writeKey(String(utf8: key))
      try MappingError.within(String(utf8: key.dropFirst().dropLast())) {
        try self.value(WireReader.values(of: 2, fields.value.wireType, in: [entry]), of: fields.value)
      }
    }
    try self.write("}")
  }

  /// Writes one value: all occurrences of a message, or the last one of a scalar.
  private mutating func value(_ occurrences: [WireValue], of field: Field) throws {
    if field.type == .message || field.type == .group { return try self.message(occurrences, as: field.typeName) }
    if field.typeName == WellKnownTypes.null { return try self.write("null") }
    let value = occurrences.last ?? WireValue(type: field.wireType)
    let name = self.pool.enums[field.typeName]?.names[Int32(truncatingIfNeeded: value.bits)]
    try self.write(name.map(ScalarMapping.quoted) ?? ScalarMapping.json(value, as: field.type))
  }
}
