// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Crypto
private import Support

/// The beginning of each file of an ``OfflineStore``: format, salt, and a sealed header.
struct OfflineHeader: Sendable {
  private static let format = Array("btkeep01".utf8)
  private static let prefixByteCount = Self.format.count + OfflineCipher.saltByteCount + 4
  /// Enough for a directory with 200,000 long names.
  private static let byteCountMax = 1 << 28

  /// The key of the object.
  let key: SymmetricKey
  let bytes: [UInt8]
  /// Offset of the first frame after the header.
  let firstFrameOffset: UInt64

  /// Reads the header of an object. Throws `OfflineStoreError.damaged` if it is not valid.
  init(of object: OfflineObject, in file: OfflineDescriptor, _ cipher: OfflineCipher) throws {
    let prefix = try file.read(at: 0, count: Self.prefixByteCount)
    guard prefix.count == Self.prefixByteCount, prefix.starts(with: Self.format) else {
      throw OfflineStoreError.damaged
    }
    let byteCount = prefix.suffix(4).reduce(0) { $0 << 8 | Int($1) }
    guard byteCount <= Self.byteCountMax else { throw OfflineStoreError.damaged }
    let sealed = try file.read(at: UInt64(prefix.count), count: byteCount)
    self.key = cipher.key(of: object, salt: Array(prefix[Self.format.count...].prefix(OfflineCipher.saltByteCount)))
    guard sealed.count == byteCount, let bytes = try? OfflineCipher.open(sealed[...], frame: 0, with: self.key) else {
      throw OfflineStoreError.damaged
    }
    self.bytes = bytes
    self.firstFrameOffset = UInt64(prefix.count + byteCount)
  }

  /// Writes the header of a new object to an empty file.
  init(writing bytes: [UInt8], of object: OfflineObject, to file: OfflineDescriptor, _ cipher: OfflineCipher) throws {
    let salt = (0..<OfflineCipher.saltByteCount).map { _ in UInt8.random(in: .min ... .max) }
    self.key = cipher.key(of: object, salt: salt)
    self.bytes = bytes
    let sealed = try OfflineCipher.seal(bytes, frame: 0, with: self.key)
    guard sealed.count <= Self.byteCountMax else { throw OfflineStoreError.limitReached }
    let byteCount = withUnsafeBytes(of: UInt32(sealed.count).bigEndian) { Array($0) }
    let whole = Self.format + salt + byteCount + sealed
    try file.write(whole, at: 0)
    self.firstFrameOffset = UInt64(whole.count)
  }

  static func byteCount(ofObjectWith headerByteCount: Int) -> UInt64 {
    UInt64(self.prefixByteCount + headerByteCount + OfflineCipher.tagByteCount)
  }

  /// Offset of a frame; the first one after the header has the number 1.
  func offset(ofFrame number: UInt64) -> UInt64 {
    self.firstFrameOffset + (number - 1) * UInt64(OfflineCipher.frameByteCount + OfflineCipher.tagByteCount)
  }
}

/// A version of a file on this machine's disk. It stays readable after the store has replaced or removed it.
final class OfflineContent: Sendable {
  /// The description of this version.
  let info: FileInfo
  private let file: OfflineDescriptor
  private let header: OfflineHeader

  init(of id: FileID, in file: OfflineDescriptor, _ cipher: OfflineCipher) throws {
    self.file = file
    self.header = try OfflineHeader(of: .content(id), in: file, cipher)
    guard let info = try? FileInfo(encoded: self.header.bytes), info.id == id else { throw OfflineStoreError.damaged }
    self.info = info
  }

  /// Reads up to `count` bytes; fewer only at the end of the file. Blocks.
  func read(at offset: UInt64, count: Int) throws -> [UInt8] {
    let frameByteCount = UInt64(OfflineCipher.frameByteCount)
    let end = min(offset.addingClamped(UInt64(max(count, 0))), self.info.size)
    guard offset < end else { return [] }
    let (first, last) = (offset / frameByteCount + 1, (end - 1) / frameByteCount + 1)
    let sealedEnd = self.header.offset(ofFrame: last) + self.sealedByteCount(ofFrame: last)
    let start = self.header.offset(ofFrame: first)
    let sealed = try self.file.read(at: start, count: Int(sealedEnd - start))
    guard sealed.count == Int(sealedEnd - start) else { throw OfflineStoreError.damaged }
    var (bytes, position) = ([UInt8](), 0)
    bytes.reserveCapacity(sealed.count)
    for number in first...last {
      let next = position + Int(self.sealedByteCount(ofFrame: number))
      guard let frame = try? OfflineCipher.open(sealed[position..<next], frame: number, with: self.header.key) else {
        throw OfflineStoreError.damaged
      }
      bytes += frame
      position = next
    }
    let skipped = Int(offset - (first - 1) * frameByteCount)
    return Array(bytes[skipped..<(skipped + Int(end - offset))])
  }

  /// The offsets at which the frames begin in the file.
  var frameOffsets: StrideTo<UInt64> { stride(from: 0, to: self.info.size, by: OfflineCipher.frameByteCount) }

  /// Blocks.
  func hasSameBytes(as other: OfflineContent) throws -> Bool {
    let count = OfflineCipher.frameByteCount
    return try self.info.size == other.info.size
      && self.frameOffsets.allSatisfy { try self.read(at: $0, count: count) == other.read(at: $0, count: count) }
  }

  private func sealedByteCount(ofFrame number: UInt64) -> UInt64 {
    let start = (number - 1) * UInt64(OfflineCipher.frameByteCount)
    return min(UInt64(OfflineCipher.frameByteCount), self.info.size - start) + UInt64(OfflineCipher.tagByteCount)
  }
}

/// Writes a version of a file to this machine's disk. Readers see it when ``finish()`` returns.
///
/// If the writer ends before that, the complete frames stay, and a later writer for the same version continues there;
/// after a power failure, at the first damaged frame.
final class OfflineContentWriter: Sendable {
  private struct State {
    /// Bytes that do not fill a frame yet.
    var buffer: [UInt8] = []
    /// The frame that `buffer` belongs to.
    var frame: UInt64 = 1
  }

  let info: FileInfo
  private let file: OfflineDescriptor
  private let header: OfflineHeader
  private let state: Mutex<State>
  private let commit: @Sendable () throws -> Void

  /// - Parameters:
  ///   - file: empty, or with the beginning of a version of the file.
  ///   - commit: gives the complete file its name.
  init(
    _ info: FileInfo, to file: OfflineDescriptor, _ cipher: OfflineCipher, commit: @escaping @Sendable () throws -> Void
  ) throws {
    self.info = info
    self.file = file
    self.commit = commit
    var frameCount: UInt64 = 0
    if let header = try? OfflineHeader(of: .content(info.id), in: file, cipher),
      let former = try? FileInfo(encoded: header.bytes), former.isSameVersion(as: info)
    {
      self.header = header
      let sealedByteCount = OfflineCipher.frameByteCount + OfflineCipher.tagByteCount
      while frameCount < info.size / UInt64(OfflineCipher.frameByteCount) {
        let sealed = try file.read(at: header.offset(ofFrame: frameCount + 1), count: sealedByteCount)
        guard sealed.count == sealedByteCount,
          (try? OfflineCipher.open(sealed[...], frame: frameCount + 1, with: header.key)) != nil
        else { break }
        frameCount += 1
      }
    } else {
      try file.truncate(to: 0)
      self.header = try OfflineHeader(writing: info.encoded(), of: .content(info.id), to: file, cipher)
    }
    self.state = Mutex(State(frame: frameCount + 1))
  }

  /// The offset in the file at which ``append(_:)`` continues.
  var byteCount: UInt64 {
    self.state.withLock { ($0.frame - 1) * UInt64(OfflineCipher.frameByteCount) + UInt64($0.buffer.count) }
  }

  /// Adds bytes at the end. Blocks.
  func append(_ bytes: [UInt8]) throws {
    try self.state.withLock { state in
      state.buffer += bytes
      try self.writeFrames(&state, isEnd: false)
    }
  }

  /// Makes the file durable and visible. Blocks.
  ///
  /// - Throws: `OfflineStoreError.damaged` if bytes are missing.
  func finish() throws {
    guard self.byteCount == self.info.size else { throw OfflineStoreError.damaged }
    try self.state.withLock { state in
      try self.writeFrames(&state, isEnd: true)
      // An interrupted attempt can have written more.
      try self.file.truncate(
        to: OfflineContentWriter.storedByteCount(self.info.size, headerEnd: self.header.firstFrameOffset))
    }
    try self.file.synchronize()
    try self.commit()
  }

  private func writeFrames(_ state: inout State, isEnd: Bool) throws {
    var (rest, sealed) = (state.buffer[...], [UInt8]())
    let first = state.frame
    var next = first
    while rest.count >= OfflineCipher.frameByteCount || isEnd && !rest.isEmpty {
      sealed += try OfflineCipher.seal(rest.prefix(OfflineCipher.frameByteCount), frame: next, with: self.header.key)
      rest = rest.dropFirst(OfflineCipher.frameByteCount)
      next += 1
    }
    guard next > first else { return }
    try self.file.write(sealed, at: self.header.offset(ofFrame: first))
    (state.buffer, state.frame) = (Array(rest), next)
  }

  /// The size of the stored object.
  static func storedByteCount(_ size: UInt64, headerEnd: UInt64) -> UInt64 {
    let frameByteCount = UInt64(OfflineCipher.frameByteCount)
    let frameCount = size / frameByteCount + (size % frameByteCount == 0 ? 0 : 1)
    return headerEnd + size + frameCount * UInt64(OfflineCipher.tagByteCount)
  }
}

extension UInt64 {
  /// The sum, or the maximum if the sum is larger.
  func addingClamped(_ other: UInt64) -> UInt64 {
    let (sum, overflows) = self.addingReportingOverflow(other)
    return overflows ? .max : sum
  }
}
