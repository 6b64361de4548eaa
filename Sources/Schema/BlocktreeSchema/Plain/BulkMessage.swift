// SPDX-License-Identifier: Apache-2.0

package import Foundation
package import SwiftProtobuf

/// A message that carries file content in one field. SwiftProtobuf would copy that field in each direction.
package protocol BulkMessage: Message {
  static var bulkFieldNumber: UInt8 { get }
  mutating func setBulk(_ bulk: Data)
}

extension BulkMessage {
  /// Decodes like `init(serializedBytes:)`, but a large bulk field shares the memory of `bytes`.
  package init(sharing bytes: [UInt8]) throws {
    guard bytes.count >= 16 << 10, let (start, bulk) = try? Self.findBulk(in: bytes), bulk.count > bytes.count / 2
    else {
      try self.init(serializedBytes: bytes)
      return
    }
    try self.init(serializedBytes: Array(bytes[..<start]) + bytes[bulk.upperBound...])
    guard let base = bytes.withUnsafeBytes({ UnsafeMutableRawPointer(mutating: $0.baseAddress) }) else { return }
    // The deallocator's reference keeps the array's memory alive and unchanged.
    let owner: Data.Deallocator = .custom { _, _ in withExtendedLifetime(bytes) {} }
    self.setBulk(Data(bytesNoCopy: base + bulk.lowerBound, count: bulk.count, deallocator: owner))
  }

  /// The parts of the encoded message, with `bulk` as its bulk field. That field must be empty in this value.
  /// Empty slices make the field present, which tells an empty file from the beginning of a stream.
  package func serializedParts(bulk: [ArraySlice<UInt8>]) throws -> [ArraySlice<UInt8>] {
    let (fields, byteCount): ([UInt8], Int) = (try self.serializedBytes(), bulk.reduce(0) { $0 + $1.count })
    guard !bulk.isEmpty else { return [fields[...]] }
    var writer: FieldWriter = FieldWriter(reserving: fields.count + 8)
    writer.append(fields)
    writer.beginField(.bytes(Self.bulkFieldNumber), byteCount: byteCount)
    return [writer.bytes[...]] + bulk
  }

  /// The positions of the bulk field's key and content.
  private static func findBulk(in bytes: [UInt8]) throws(UnsupportedEncoding) -> (start: Int, bulk: Range<Int>)? {
    var reader: FieldReader = FieldReader(bytes)
    var found: (start: Int, bulk: Range<Int>)?
    while let key = reader.next() {
      let (start, number): (Int, UInt8) = (reader.index - 1, key.rawValue >> 3 & 15)
      switch key {
      // The last occurrence of a field counts.
      case .bytes(Self.bulkFieldNumber): found = (start, try reader.lengthDelimitedRange())
      case .bytes(number): _ = try reader.lengthDelimitedRange()
      case .varint(number): _ = try reader.uint64()
      default: throw UnsupportedEncoding()
      }
    }
    return found
  }
}

extension Blocktree_V1_DeliverRequest: BulkMessage {
  package static var bulkFieldNumber: UInt8 { 3 }
  package mutating func setBulk(_ bulk: Data) { self.payload = bulk }
}

extension Blocktree_V1_UploadRequest: BulkMessage {
  package static var bulkFieldNumber: UInt8 { 2 }
  package mutating func setBulk(_ bulk: Data) { self.data = bulk }
}

extension Blocktree_V1_WriteRequest: BulkMessage {
  package static var bulkFieldNumber: UInt8 { 2 }
  package mutating func setBulk(_ bulk: Data) { self.data = bulk }
}
