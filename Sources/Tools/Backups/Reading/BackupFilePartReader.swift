// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Inodes
internal import SwiftProtobuf
internal import Trust

/// A part of a complete backup file.
struct BackupFilePart: Sendable {
  let offset: UInt64
  let message: Blocktree_V1_BackupResponse

  /// The number of bytes at the beginning that belong to an item of an earlier part; nil if that is unknown.
  ///
  /// Writers fill each part to the limit, unless its last item is complete. So in a shorter part, only the first item
  /// can be incomplete.
  func continuedByteCount() throws(BackupFault) -> Int? {
    guard self.message.items.count < BackupItemValidator.responseByteCountMax else { return nil }
    let own = self.message.itemByteCounts.reduce(0) { $0 + Int($1) }
    guard own <= self.message.items.count else { throw .itemMalformed }
    return self.message.items.count - own
  }
}

/// Reads and verifies the parts of a complete backup file in order. Can begin at any part.
struct BackupFilePartReader: Sendable {
  private var file: BufferedBackupFile
  private(set) var offset: UInt64
  private(set) var previousDigest: Digest32

  /// The largest size of a part: length, message and digest.
  private static let partByteCountMax = 4 + BackupFormat.messageByteCountMax + Digest32.byteCount
  private static let beginning = BackupFormat.beginning()
  /// The number of bytes by which a possible part is recognized: its length, and the tag of a field.
  private static let partPrefixByteCount = 5
  private static let searchWindowByteCount = Digest32.byteCount + Self.partByteCountMax + Self.partPrefixByteCount
  private static let searchedStepCountMax = 16

  /// Begins with the first part. Does not check the bytes before it.
  init(_ file: BufferedBackupFile) {
    self.file = file
    self.offset = UInt64(Self.beginning.count)
    self.previousDigest = Digest32(sha256: Self.beginning)
  }

  /// Begins with the part at an offset.
  ///
  /// - Parameter previousDigest: the digest before this part.
  init(_ file: BufferedBackupFile, at offset: UInt64, after previousDigest: Digest32) {
    (self.file, self.offset, self.previousDigest) = (file, offset, previousDigest)
  }

  /// The next part; nil at the end of the file.
  mutating func next() async throws -> BackupFilePart? {
    let length = try await self.file.bytes(at: self.offset, count: 4)
    if length.isEmpty { return nil }
    guard length.count == 4 else { throw BackupFault.truncated }
    let byteCount = length.reversed().reduce(0) { $0 << 8 | Int($1) }
    guard byteCount <= BackupFormat.messageByteCountMax else { throw BackupFault.checksumWrong }
    let part = try await self.file.bytes(at: self.offset, count: 4 + byteCount + Digest32.byteCount)
    guard part.count == 4 + byteCount + Digest32.byteCount else { throw BackupFault.truncated }
    let message = Array(part.dropFirst(4).prefix(byteCount))
    let digest = BackupFormat.digest(of: Array(length), message, after: self.previousDigest)
    guard digest == Digest32(bytes: part.suffix(Digest32.byteCount)) else { throw BackupFault.checksumWrong }
    guard let response = try? Blocktree_V1_BackupResponse(serializedBytes: message) else {
      throw BackupFault.itemMalformed
    }
    let offset = self.offset
    (self.offset, self.previousDigest) = (offset + UInt64(part.count), digest)
    return BackupFilePart(offset: offset, message: response)
  }

  // MARK: Searching

  /// A reader that begins with the first part at or after an offset; nil if there is none. Skips damaged parts.
  ///
  /// Each part ends with a digest that also covers the digest before the part. So a part can be recognized anywhere, by
  /// the bytes around it.
  static func find(atOrAfter offset: UInt64, in file: BufferedBackupFile) async throws -> BackupFilePartReader? {
    if offset <= UInt64(self.beginning.count) { return BackupFilePartReader(file) }
    var file = file
    var start = offset - UInt64(min(Int(clamping: offset), Digest32.byteCount))
    // In an undamaged file, the first step finds a part.
    for _ in 0..<self.searchedStepCountMax {
      let bytes = Array(try await file.bytes(at: start, count: self.searchWindowByteCount))
      var index = Digest32.byteCount
      while let candidate = self.indexOfCandidatePart(in: bytes, from: index) {
        if let previousDigest = Digest32(bytes: bytes[(candidate - Digest32.byteCount)..<candidate]) {
          let reader = BackupFilePartReader(file, at: start + UInt64(candidate), after: previousDigest)
          if try await reader.isAtRealPart() { return reader }
        }
        index = candidate + 1
      }
      guard bytes.count == self.searchWindowByteCount else { return nil }
      // Continue with the first index that was not checked.
      start += UInt64(bytes.count - self.partPrefixByteCount + 1 - Digest32.byteCount)
    }
    throw BackupFault.checksumWrong
  }

  /// The first index from which the bytes look like a part: a length that is possible, and the tag of a field.
  private static func indexOfCandidatePart(in bytes: [UInt8], from index: Int) -> Int? {
    bytes.withUnsafeBufferPointer { bytes in
      var index = index
      while index + Self.partPrefixByteCount <= bytes.count {
        // Messages have up to 256 KiB, so the highest byte of the length is 0, and the next one at most 4. Then comes
        // the tag of one of the fields 1 to 4, which all begin with their length.
        if bytes[index + 3] == 0, bytes[index + 2] <= 4, bytes[index + 4] & 7 == 2, 1...4 ~= bytes[index + 4] >> 3 {
          return index
        }
        index += 1
      }
      return nil
    }
  }

  /// Whether the reader is at a part of this file, and not at bytes of an item that look like one.
  ///
  /// An item can contain parts of another backup file. Their chain of digests ends with the message that contains the
  /// item, so this follows the chain for longer than one message.
  private func isAtRealPart() async throws -> Bool {
    var reader = self
    do {
      while reader.offset - self.offset <= UInt64(Self.partByteCountMax) {
        guard let part = try await reader.next() else { return false }
        if part.message.hasTrailer { return try await reader.next() == nil }
      }
      return true
    } catch is BackupFault {
      return false
    }
  }
}

/// Reads a file of a backup location through a buffer.
struct BufferedBackupFile: Sendable {
  private let location: any BackupLocation
  private let name: String
  private var start: UInt64 = 0
  private var buffer: [UInt8] = []

  private static let readByteCountMin = 256 << 10
  /// The most that a location reads at once.
  private static let readByteCountMax = 1 << 20

  init(_ name: String, at location: any BackupLocation) {
    self.name = name
    self.location = location
  }

  /// The bytes at an offset: fewer at the end of the file.
  mutating func bytes(at offset: UInt64, count: Int) async throws -> ArraySlice<UInt8> {
    if offset < self.start || offset - self.start > UInt64(self.buffer.count) {
      (self.start, self.buffer) = (offset, [])
    }
    let index = Int(offset - self.start)
    if self.buffer.count - index < count {
      // Keep only the bytes that are still needed.
      (self.start, self.buffer) = (offset, Array(self.buffer[index...]))
      while self.buffer.count < count {
        let next = self.start + UInt64(self.buffer.count)
        let step = min(max(count - self.buffer.count, Self.readByteCountMin), Self.readByteCountMax)
        guard let read = try await self.location.read(self.name, at: next, count: step), !read.isEmpty else { break }
        self.buffer += read
      }
      return self.buffer.prefix(count)
    }
    return self.buffer[index..<index + count]
  }
}
