// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// The numbers and wire types of the fields in the schema's messages. Finds unknown fields for ``StrictCall``.
struct RequestLayouts: Sendable {
  private enum Content {
    /// A scalar, bytes, or a message that is not checked.
    case opaque
    /// A message, by its index in ``layouts``.
    case message(Int)
    /// One of a session's operations, which fails alone.
    case operation(Int)
    /// The request of a call that only reads. Its operation can have unknown fields.
    case read
  }

  private struct Field {
    /// One bit for each wire type that the decoder accepts; 0 if no field has this number.
    var wireTypes: UInt8 = 0
    var content: Content = .opaque
  }

  private struct Layout {
    let name: String
    /// Indexed by their numbers.
    let fields: [Field]
  }

  /// The decoder refuses deeper messages.
  private static let depthMax: Int = 100
  /// A commit passes these on as a store has returned them, whichever release wrote them.
  private static let storedTypes: Set<String> = [".blocktree.v1.InodeRecord", ".blocktree.v1.CertificateChain"]
  private static let operationTypes: Set<String> = [
    ".blocktree.v1.FilesystemOperation", ".blocktree.v1.SectorOperation", ".blocktree.v1.OutgoingMessage",
  ]

  private let layouts: [Layout]
  private let indexes: [String: Int]

  init(_ set: Google_Protobuf_FileDescriptorSet, calls: [SchemaCall]) {
    let types: [(name: String, descriptor: Google_Protobuf_DescriptorProto)] = set.messageTypes
    let indexes: [String: Int] = Dictionary(
      types.enumerated().map { ($0.element.name, $0.offset) }, uniquingKeysWith: { first, _ in first })
    let reads: Set<String> = Set(calls.filter { !$0.changesState }.map(\.requestType))
    self.indexes = indexes
    self.layouts = types.map { type in
      let numberMax: Int32 = type.descriptor.field.map(\.number).max() ?? 0
      var fields: [Field] = [Field](repeating: Field(), count: Int(numberMax) + 1)
      for field in type.descriptor.field {
        var content: Content = .opaque
        if Self.operationTypes.contains(type.name), reads.contains(field.typeName) {
          content = .read
        } else if let index = indexes[field.typeName], !Self.storedTypes.contains(field.typeName) {
          content = Self.operationTypes.contains(field.typeName) ? .operation(index) : .message(index)
        }
        fields[Int(field.number)] = Field(wireTypes: Self.wireTypes(of: field), content: content)
      }
      return Layout(name: type.descriptor.name, fields: fields)
    }
  }

  private static func wireTypes(of field: Google_Protobuf_FieldDescriptorProto) -> UInt8 {
    let lengthDelimited: UInt8 = 0b100
    let single: UInt8 =
      switch field.type {
      case .string, .bytes, .message: lengthDelimited
      case .double, .fixed64, .sfixed64: 0b10
      case .float, .fixed32, .sfixed32: 0b10_0000
      default: 0b1
      }
    // Repeated numbers can be packed.
    return field.label == .repeated ? single | lengthDelimited : single
  }

  /// - Parameter type: the full name of a message, with a leading dot.
  func index(of type: String) -> Int? { self.indexes[type] }

  /// Whether a message is the request of a session.
  func hasOperations(_ type: Int) -> Bool {
    self.layouts[type].fields.contains { if case .operation = $0.content { true } else { false } }
  }

  /// Returns the first unknown field outside a session's operations. Stops at malformed bytes, because the decoder
  /// refuses them.
  ///
  /// - Parameter visitOperation: called for each operation in order, with its first unknown field.
  func unknownField(in message: [UInt8], as type: Int, visitOperation: (UnknownField?) -> Void) -> UnknownField? {
    message.withUnsafeBytes { self.scan($0, as: type, depth: 0, visitOperation) }
  }

  private func scan(
    _ bytes: UnsafeRawBufferPointer, as type: Int, depth: Int, _ visitOperation: (UnknownField?) -> Void
  ) -> UnknownField? {
    guard depth < Self.depthMax else { return nil }
    let fields: [Field] = self.layouts[type].fields
    var scanner: FieldScanner = FieldScanner(bytes)
    var found: UnknownField?
    // Of several requests in one operation, the decoder takes the last.
    var isRead: Bool = false
    while let field = scanner.next() {
      let known: Field = Int(field.number) < fields.count ? fields[Int(field.number)] : Field()
      guard (known.wireTypes >> field.wireType) & 1 == 1 else {
        if found == nil {
          found = UnknownField(
            message: self.layouts[type].name, number: field.number, hasKnownNumber: known.wireTypes != 0)
        }
        continue
      }
      guard let content = field.content else { continue }
      switch known.content {
      case .opaque: break
      case .read: isRead = true
      case .operation(let nested): visitOperation(self.scan(content, as: nested, depth: depth + 1, { _ in }))
      case .message(let nested):
        isRead = false
        if found == nil { found = self.scan(content, as: nested, depth: depth + 1, { _ in }) }
      }
    }
    return isRead ? nil : found
  }
}

/// A field that the decoder would skip.
struct UnknownField {
  /// The name of the message that contains the field.
  let message: String
  let number: UInt32
  /// Whether the schema has a field with this number, but of another type.
  let hasKnownNumber: Bool
}
