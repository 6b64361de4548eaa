// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The space that an inode uses, its owner, and its type, which limits on space depend on.
///
/// Otherwise, the store does not interpret records. It must read these fields itself, because it counts whenever it
/// applies its log, even during a restore, when no sector service is running. `inode.proto` defines the messages.
package struct RecordUsage: Hashable, Sendable {
  /// Bytes of stored sectors, without holes. At least one sector, so that empty files count, too. Directories always
  /// count as one sector, so that removing a file never needs space.
  package let byteCount: UInt64
  /// The path of the owner.
  package let owner: [UInt8]
  package let isDirectory: Bool

  /// - Parameter storedSectorCount: the number of sectors that are not holes. Ignored unless the inode is a file.
  package init(type: InodeType, storedSectorCount: UInt64, sectorSize: UInt64, owner: [UInt8]) {
    self.byteCount = (type == .file ? max(storedSectorCount, 1) : 1) &* sectorSize
    self.owner = owner
    self.isDirectory = type == .directory
  }

  package enum InodeType: Sendable { case file, directory, other }

  /// Reads a serialized `InodeRecord`. Missing fields count as zero, so that all members get the same result.
  package init(record: [UInt8]) {
    var (size, sectorSize, holeCount): (UInt64, UInt64, UInt64) = (0, 0, 0)
    var type: UInt64 = 0
    var owner: ArraySlice<UInt8> = []
    for case (let part, .bytes(let signed)) in ProtobufFields(record[...]) where part == 3 || part == 4 {
      for case (1, .bytes(let body)) in ProtobufFields(signed) {
        for field in ProtobufFields(body) {
          switch (part, field.number, field.value) {
          case (3, 3, .number(let value)): size = value
          case (3, 4, .number(let value)): sectorSize = value
          case (3, 18, .number(let value)): holeCount = value
          case (4, 3, .number(let value)): type = value
          case (4, 5, .bytes(let value)): owner = value
          default: break
          }
        }
      }
    }
    let sectorCount = sectorSize == 0 ? 0 : size / sectorSize + (size % sectorSize == 0 ? 0 : 1)
    self.init(
      type: type == 1 ? .file : type == 2 ? .directory : .other,
      storedSectorCount: sectorCount - min(holeCount, sectorCount), sectorSize: sectorSize, owner: Array(owner))
  }
}

/// The fields of a serialized protobuf message, in their order. Ends at the first malformed field.
struct ProtobufFields: Sequence, IteratorProtocol {
  enum Value {
    case number(UInt64)
    case bytes(ArraySlice<UInt8>)
  }

  private var rest: ArraySlice<UInt8>

  init(_ message: ArraySlice<UInt8>) { self.rest = message }

  mutating func next() -> (number: UInt64, value: Value)? {
    guard let tag = self.readNumber() else { return nil }
    let byteCount: UInt64?
    switch tag & 7 {
    case 0: return self.readNumber().map { (tag >> 3, .number($0)) }
    case 1: byteCount = 8
    case 2: byteCount = self.readNumber()
    case 5: byteCount = 4
    default: byteCount = nil
    }
    guard let byteCount, byteCount <= UInt64(self.rest.count) else { return nil }
    defer { self.rest = self.rest.dropFirst(Int(byteCount)) }
    return (tag >> 3, .bytes(self.rest.prefix(Int(byteCount))))
  }

  private mutating func readNumber() -> UInt64? { Varint.read { self.rest.popFirst() } }
}
