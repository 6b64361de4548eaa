// SPDX-License-Identifier: Apache-2.0

/// Writes the fields of a protobuf message in one pass. The caller must know the size of a nested message before it
/// writes it. If the fields are written in the order of their numbers, the bytes are the same as SwiftProtobuf's.
struct FieldWriter {
  private(set) var bytes: [UInt8] = []

  /// - Parameter byteCount: the expected size, as a hint.
  init(reserving byteCount: Int) { self.bytes.reserveCapacity(byteCount) }

  /// Writes nothing for 0, which is the default value.
  mutating func write(_ key: FieldKey, _ value: some BinaryInteger & UnsignedInteger) {
    guard value != 0 else { return }
    self.bytes.append(key.rawValue)
    self.varint(UInt64(value))
  }

  mutating func write(_ key: FieldKey, _ value: Bool) { self.write(key, value ? 1 as UInt64 : 0) }

  mutating func write(_ key: FieldKey, _ value: String) {
    if !value.isEmpty { self.writeEvenIfEmpty(key, value) }
  }

  mutating func write(_ key: FieldKey, _ value: [UInt8]) { self.write(key, value[...]) }

  mutating func write(_ key: FieldKey, _ value: ArraySlice<UInt8>) {
    guard !value.isEmpty else { return }
    self.beginField(key, byteCount: value.count)
    self.bytes.append(contentsOf: value)
  }

  /// Writes the field even if it is empty, because the presence of a `oneof` field is significant.
  mutating func writeEvenIfEmpty(_ key: FieldKey, _ value: String) {
    self.beginField(key, byteCount: value.utf8.count)
    self.bytes.append(contentsOf: value.utf8)
  }

  /// Begins a nested message of this size. Its fields must follow.
  mutating func beginField(_ key: FieldKey, byteCount: Int) {
    self.bytes.append(key.rawValue)
    self.varint(UInt64(byteCount))
  }

  /// Appends fields that are already encoded.
  mutating func append(_ fields: [UInt8]) { self.bytes.append(contentsOf: fields) }

  private mutating func varint(_ value: UInt64) {
    var rest = value
    while rest >= 0x80 {
      self.bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    self.bytes.append(UInt8(truncatingIfNeeded: rest))
  }
}

/// The encoded sizes of fields, including their keys.
enum FieldSize {
  static func of(_ value: some BinaryInteger & UnsignedInteger) -> Int {
    value == 0 ? 0 : 1 + self.varint(UInt64(value))
  }
  static func of(_ value: Bool) -> Int { value ? 2 : 0 }
  static func of(_ value: String) -> Int { value.isEmpty ? 0 : self.of(byteCount: value.utf8.count) }
  static func of(_ value: [UInt8]) -> Int { value.isEmpty ? 0 : self.of(byteCount: value.count) }
  /// The size of a message, or of any field that is written even if it is empty.
  static func of(byteCount: Int) -> Int { 1 + self.varint(UInt64(byteCount)) + byteCount }

  private static func varint(_ value: UInt64) -> Int { (70 - (value | 1).leadingZeroBitCount) / 7 }
}
