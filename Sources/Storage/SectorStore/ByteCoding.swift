// SPDX-License-Identifier: Apache-2.0

/// Appends little-endian numbers and length-prefixed bytes: the encoding of everything that the store writes itself.
struct ByteWriter {
  var bytes: [UInt8] = []

  mutating func append<Number: FixedWidthInteger>(_ number: Number) {
    withUnsafeBytes(of: number.littleEndian) { self.bytes.append(contentsOf: $0) }
  }

  /// Appends bytes whose length the reader knows.
  mutating func append(raw: some Collection<UInt8>) {
    self.bytes.append(contentsOf: raw)
  }

  /// Appends bytes preceded by their length (UInt32).
  mutating func append(counted: some Collection<UInt8>) {
    self.append(UInt32(counted.count))
    self.bytes.append(contentsOf: counted)
  }
}

/// Reads the encoding of ``ByteWriter``. Every read checks its bounds: bytes from a disk may be damaged.
struct ByteReader {
  struct Malformed: Error {}

  private let input: ArraySlice<UInt8>
  private var position: Int

  init(_ bytes: ArraySlice<UInt8>) {
    self.input = bytes
    self.position = bytes.startIndex
  }

  init(_ bytes: [UInt8]) { self.init(bytes[...]) }

  var isAtEnd: Bool { self.position == self.input.endIndex }
  var remaining: Int { self.input.endIndex - self.position }

  mutating func read<Number: FixedWidthInteger>(_: Number.Type = Number.self) throws(Malformed) -> Number {
    let size = MemoryLayout<Number>.size
    guard self.remaining >= size else { throw Malformed() }
    let offset = self.position - self.input.startIndex
    self.position += size
    return self.input.withUnsafeBytes {
      Number(littleEndian: $0.loadUnaligned(fromByteOffset: offset, as: Number.self))
    }
  }

  mutating func readRaw(_ count: Int) throws(Malformed) -> [UInt8] {
    guard count >= 0, self.remaining >= count else { throw Malformed() }
    defer { self.position += count }
    return Array(self.input[self.position..<self.position + count])
  }

  mutating func readCounted() throws(Malformed) -> [UInt8] {
    try self.readRaw(Int(self.read(UInt32.self)))
  }

  /// Reads the number of items that follow. Throws if the remaining bytes cannot hold that many items of at least
  /// `itemSize` bytes each, so that a wrong number cannot exhaust memory.
  mutating func readCount(itemSize: Int) throws(Malformed) -> Int {
    let count = Int(try self.read(UInt32.self))
    guard count <= self.remaining / itemSize else { throw Malformed() }
    return count
  }
}
