// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// Counts the fields of serialized messages, including nested ones, without decoding them.
///
/// Decoding takes up to a microsecond for each field, however short it is, and 8 MiB can hold four million empty
/// messages. A server counts first, and refuses a message that would delay its other callers.
package struct MessageFieldCounter: Sendable {
  private enum FieldKind {
    /// A number, a string or bytes.
    case plain
    /// Packed numbers, without tags of their own.
    case packed
    /// A message, by its index in ``messageTypes``.
    case messageIndex(Int)
  }

  /// The decoder refuses deeper messages.
  private static let depthMax = 100
  /// This many bytes of packed numbers take as long to decode as one field.
  private static let packedBytesCountedAsField = 32

  /// For the project's own schema; created when it is first needed.
  private static let shared = MessageFieldCounter(SchemaDescriptors.fileSet)

  /// The number of fields in a request, or a number above `limit` when there are more.
  ///
  /// - Parameter path: the path of the method, such as `/blocktree.v1.FilesystemService/Stat`.
  package static func countFields(_ request: [UInt8], to path: String, limit: Int) -> Int {
    self.shared.countFields(request, to: path, limit: limit)
  }

  /// The number of elements of a repeated message field at the top level of a message. Stops at malformed bytes.
  package static func countElements(ofField number: UInt32, in message: [UInt8]) -> Int {
    message.withUnsafeBytes { bytes in
      var (reader, count) = (FieldScanner(bytes), 0)
      while let field = reader.next() {
        if field.number == number, field.content != nil { count += 1 }
      }
      return count
    }
  }

  /// The fields of each message type, indexed by their numbers.
  private var messageTypes: [[FieldKind]] = []
  /// The index of each method's request message, by the method's path.
  private var requestMessageIndexes: [String: Int] = [:]

  init(_ set: Google_Protobuf_FileDescriptorSet) {
    let descriptors: [(name: String, descriptor: Google_Protobuf_DescriptorProto)] = set.messageTypes
    let places = Dictionary(
      descriptors.enumerated().map { ($0.element.name, $0.offset) }, uniquingKeysWith: { first, _ in first })
    self.messageTypes = descriptors.map { _, descriptor in
      var kinds = [FieldKind](repeating: .plain, count: Int(descriptor.field.map(\.number).max() ?? 0) + 1)
      for field in descriptor.field {
        kinds[Int(field.number)] =
          switch field.type {
          case .message: places[field.typeName].map { .messageIndex($0) } ?? .plain
          case .string, .bytes, .group: .plain
          default: field.label == .repeated ? .packed : .plain
          }
      }
      return kinds
    }
    for file in set.file {
      for service in file.service {
        for method in service.method {
          self.requestMessageIndexes["/\(file.package).\(service.name)/\(method.name)"] = places[method.inputType]
        }
      }
    }
  }

  /// Counts all fields of a request to the method at `path`, including those of nested messages. Stops above `limit`,
  /// and at malformed bytes, because the decoder refuses them. Whatever the decoder accepts is counted to its end.
  func countFields(_ request: [UInt8], to path: String, limit: Int) -> Int {
    guard let message = self.requestMessageIndexes[path] else { return 0 }
    var count = 0
    request.withUnsafeBytes { self.countFields($0, as: message, limit: limit, depth: 0, &count) }
    return count
  }

  private func countFields(_ bytes: UnsafeRawBufferPointer, as message: Int, limit: Int, depth: Int, _ count: inout Int)
  {
    guard depth < Self.depthMax else { return }
    let kinds = self.messageTypes[message]
    var reader = FieldScanner(bytes)
    while count <= limit, let field = reader.next() {
      count += 1
      guard let content = field.content, !content.isEmpty, field.number < kinds.count else { continue }
      switch kinds[Int(field.number)] {
      case .messageIndex(let nested): self.countFields(content, as: nested, limit: limit, depth: depth + 1, &count)
      case .packed: count += content.count / Self.packedBytesCountedAsField
      case .plain: break
      }
    }
  }
}
