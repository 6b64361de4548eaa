// SPDX-License-Identifier: Apache-2.0

/// The position of an entry in the log: consecutive, starting at 1.
package struct LogIndex: RawRepresentable, Codable, Hashable, Comparable, Sendable {
  package var rawValue: UInt64
  package init(rawValue: UInt64) { self.rawValue = rawValue }
  package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  package static let zero = LogIndex(0)
  package var next: LogIndex { LogIndex(self.rawValue + 1) }
  package static func < (left: LogIndex, right: LogIndex) -> Bool { left.rawValue < right.rawValue }
}

/// For modules that also have another type `LogIndex`. (`SectorStore.LogIndex` would be a member of the class.)
package typealias StoreLogIndex = LogIndex

/// A session's identifier: 16 random bytes.
package struct SessionID: Codable, Hashable, Sendable {
  package let high: UInt64
  package let low: UInt64

  package init(high: UInt64, low: UInt64) {
    self.high = high
    self.low = low
  }

  /// Nil unless `bytes` has 16 bytes.
  package init?(_ bytes: [UInt8]) {
    guard bytes.count == 16 else { return nil }
    self.init(high: bytes.readBigEndianWord(0), low: bytes.readBigEndianWord(1))
  }

  package static func random() -> SessionID {
    SessionID(high: .random(in: .min ... .max), low: .random(in: .min ... .max))
  }

  package var bytes: [UInt8] {
    withUnsafeBytes(of: self.high.bigEndian, Array.init) + withUnsafeBytes(of: self.low.bigEndian, Array.init)
  }
}

/// A SHA-256 digest.
package struct Digest: Codable, Hashable, Sendable {
  fileprivate let words: (UInt64, UInt64, UInt64, UInt64)

  fileprivate init(words: (UInt64, UInt64, UInt64, UInt64)) { self.words = words }

  /// Nil unless `bytes` has 32 bytes.
  package init?(_ bytes: [UInt8]) {
    guard bytes.count == 32 else { return nil }
    self.words = (
      bytes.readBigEndianWord(0), bytes.readBigEndianWord(1), bytes.readBigEndianWord(2), bytes.readBigEndianWord(3)
    )
  }

  package var bytes: [UInt8] {
    [self.words.0, self.words.1, self.words.2, self.words.3]
      .flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
  }

  package init(from decoder: any Decoder) throws {
    guard let digest = Digest(try [UInt8](from: decoder)) else {
      throw DecodingError.dataCorrupted(.init(codingPath: decoder.codingPath, debugDescription: "not 32 bytes"))
    }
    self = digest
  }

  package func encode(to encoder: any Encoder) throws { try self.bytes.encode(to: encoder) }

  package static func == (left: Digest, right: Digest) -> Bool { left.words == right.words }

  package func hash(into hasher: inout Hasher) {
    hasher.combine(self.words.0)
    hasher.combine(self.words.1)
  }
}

// Every change creates and writes identifiers. So this code avoids temporary arrays and reads whole words.

extension [UInt8] {
  /// Reads one of the big-endian words of 8 bytes that the array consists of. The word must exist.
  fileprivate func readBigEndianWord(_ number: Int) -> UInt64 {
    self.withUnsafeBytes { UInt64(bigEndian: $0.loadUnaligned(fromByteOffset: number * 8, as: UInt64.self)) }
  }
}

extension ByteWriter {
  mutating func append(_ session: SessionID) {
    self.append(bigEndian: session.high)
    self.append(bigEndian: session.low)
  }

  mutating func append(_ digest: Digest) {
    self.append(bigEndian: digest.words.0)
    self.append(bigEndian: digest.words.1)
    self.append(bigEndian: digest.words.2)
    self.append(bigEndian: digest.words.3)
  }

  private mutating func append(bigEndian word: UInt64) { self.append(word.byteSwapped) }
}

extension ByteReader {
  mutating func readSession() throws(Malformed) -> SessionID {
    SessionID(high: try self.readBigEndian(), low: try self.readBigEndian())
  }

  mutating func readDigest() throws(Malformed) -> Digest {
    Digest(
      words: (
        try self.readBigEndian(), try self.readBigEndian(), try self.readBigEndian(), try self.readBigEndian()
      ))
  }

  private mutating func readBigEndian() throws(Malformed) -> UInt64 { try self.read(UInt64.self).byteSwapped }
}
