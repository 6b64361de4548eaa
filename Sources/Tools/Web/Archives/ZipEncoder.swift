// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import CZlib
private import Foundation
private import Glibc

/// Writes a ZIP archive without compression: PKWARE's APPNOTE 6.3, with ZIP64 only where a value needs it.
///
/// The checksum of a streamed file follows its content. Programs that read from the start, such as those that use
/// Java's `ZipInputStream`, accept this only for deflated files. So such a file consists of deflate's stored blocks.
package struct ZipEncoder: ArchiveEncoder {
  /// A path is too long for the format, or the central directory too large for the server's memory.
  package struct LimitReached: Error {}

  package static let fileExtension: String = "zip"
  package static let mediaType: String = "application/zip"
  /// A link could lead later entries out of the folder, and most systems unpack it as text.
  package static let storesSymbolicLinks: Bool = false
  /// Readers search the last 64 KiB for the end of an archive, and must not find that of a contained one.
  package static let failurePadding: [UInt8] = [UInt8](repeating: 0, count: 66 << 10)

  private static let directoryByteCountMax: Int = 64 << 20
  private static let blockByteCountMax: UInt64 = 0xffff
  /// In a field of 32 bits, this value refers to ZIP64's field.
  private static let wide: UInt64 = 0xffff_ffff
  private static let nameLengthMax: Int = 255
  private static let forbiddenBytes: Set<UInt8> = Set("<>:\"/\\|?*\u{7f}".utf8).union(0..<0x20)
  private static let deviceNames: Set<String> = Set(
    ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"] + "0123456789¹²³".flatMap { ["COM\($0)", "LPT\($0)"] })

  private struct OpenEntry {
    var offset: UInt64 = 0
    var size: UInt64 = 0
    var isStreamed: Bool = false
    var position: UInt64 = 0
    var checksum: UInt = 0

    /// Each block has a header of five bytes, and an empty block comes last.
    var packedSize: UInt64 {
      let (full, rest): (UInt64, UInt64) = self.size.quotientAndRemainder(dividingBy: ZipEncoder.blockByteCountMax)
      return self.isStreamed ? self.size &+ 5 * (full + (rest > 0 ? 2 : 1)) : self.size
    }
    var hasWideSize: Bool { self.packedSize >= ZipEncoder.wide }
    var isWide: Bool { self.hasWideSize || self.offset >= ZipEncoder.wide }
  }

  private var offset: UInt64 = 0
  private var current: OpenEntry = OpenEntry()
  private var directory: [UInt8] = []
  private var entryCount: UInt64 = 0

  package init() {}

  package static func numbered(_ name: [UInt8], _ number: Int) -> [UInt8] {
    Array(NameConflict.numbered(String(decoding: name, as: UTF8.self), number, isDirectory: false).utf8)
  }

  /// Windows and macOS ignore case, and macOS also the Unicode form.
  package static func collisionKey(_ name: [UInt8]) -> [UInt8] {
    Array(String(decoding: name, as: UTF8.self).uppercased().lowercased().decomposedStringWithCanonicalMapping.utf8)
  }

  /// Makes a name valid on Windows: an underscore replaces each forbidden character and a final dot or space, and
  /// precedes the name of a device.
  package static func name(_ name: String) -> [UInt8] {
    let (dot, space, mark): (UInt8, UInt8, UInt8) = (UInt8(ascii: "."), UInt8(ascii: " "), UInt8(ascii: "_"))
    let stem: [UInt8] = name.utf8.prefix { $0 != dot }.filter { $0 != space }
    var name: String = self.deviceNames.contains(String(decoding: stem, as: UTF8.self).uppercased()) ? "_" + name : name
    while name.utf16.count > self.nameLengthMax { name.unicodeScalars.removeLast() }
    var bytes: [UInt8] = name.utf8.map { self.forbiddenBytes.contains($0) ? mark : $0 }
    if bytes.last == dot || bytes.last == space { bytes[bytes.count - 1] = mark }
    return bytes
  }

  package mutating func whole(_ entry: ArchiveEntry, _ content: [UInt8]) throws -> [UInt8] {
    self.current = OpenEntry(
      offset: self.offset, size: UInt64(content.count), checksum: crc32_z(0, content, content.count))
    let header: [UInt8] = try self.localHeader(entry)
    self.addToDirectory(entry)
    return self.counted(header + content)
  }

  package mutating func begin(_ entry: ArchiveEntry) throws -> [UInt8] {
    self.current = OpenEntry(offset: self.offset, isStreamed: true)
    if case .file(let byteCount) = entry.content { self.current.size = byteCount }
    return self.counted(try self.localHeader(entry))
  }

  package mutating func part(_ bytes: [UInt8]) -> [UInt8] {
    if bytes.isEmpty { return [] }
    self.current.checksum = crc32_z(self.current.checksum, bytes, bytes.count)
    var packed: [UInt8] = []
    packed.reserveCapacity(bytes.count + bytes.count >> 13 + 10)
    var rest: ArraySlice<UInt8> = bytes[...]
    while !rest.isEmpty, self.current.position < self.current.size {
      let used: UInt64 = self.current.position % Self.blockByteCountMax
      let room: UInt64 = min(Self.blockByteCountMax - used, self.current.size - self.current.position)
      if used == 0 { packed += Self.fields((0, 1), (room, 2), (~room, 2)) }
      let count: Int = min(Int(room), rest.count)
      packed += rest.prefix(count)
      rest = rest.dropFirst(count)
      self.current.position += UInt64(count)
    }
    return self.counted(packed)
  }

  package mutating func end(_ entry: ArchiveEntry) -> [UInt8] {
    self.addToDirectory(entry)
    let width: Int = self.current.hasWideSize ? 8 : 4
    let lastBlock: [UInt8] = [1, 0, 0, 0xff, 0xff]
    let descriptor: [UInt8] = Self.fields(
      (0x0807_4b50, 4), (UInt64(self.current.checksum), 4), (self.current.packedSize, width), (self.current.size, width)
    )
    return self.counted(lastBlock + descriptor)
  }

  package mutating func finish() -> [UInt8] {
    let (count, size): (UInt64, UInt64) = (self.entryCount, UInt64(self.directory.count))
    if count >= 0xffff || self.offset >= Self.wide {
      // ZIP64's end record, and its locator.
      self.directory += Self.fields(
        (0x0606_4b50, 4), (44, 8), (45, 2), (45, 2), (0, 8), (count, 8), (count, 8), (size, 8), (self.offset, 8))
      self.directory += Self.fields((0x0706_4b50, 4), (0, 4), (self.offset + size, 8), (1, 4))
    }
    let shortCount: UInt64 = min(count, 0xffff)
    self.directory += Self.fields(
      (0x0605_4b50, 4), (0, 4), (shortCount, 2), (shortCount, 2), (size, 4), (min(self.offset, Self.wide), 4), (0, 2))
    return self.directory
  }

  package mutating func breakOff(after entry: ArchiveEntry, _ text: [UInt8]) throws -> [UInt8] {
    // The file lacks its end, so that programs that read from the start fail, too.
    try self.begin(entry) + self.part(text)
  }

  // MARK: Headers

  private func localHeader(_ entry: ArchiveEntry) throws -> [UInt8] {
    guard entry.name.count < 0xffff, self.directory.count < Self.directoryByteCountMax else { throw LimitReached() }
    let size: UInt64 = self.current.isStreamed ? 0 : self.current.size
    let header: Header = self.header(
      entry, sizes: (size, size), wideValues: self.current.hasWideSize ? [size, size] : [])
    return Self.fields((0x0403_4b50, 4)) + header.fixed + header.variable
  }

  private mutating func addToDirectory(_ entry: ArchiveEntry) {
    let file: OpenEntry = self.current
    let header: Header = self.header(
      entry, sizes: (file.packedSize, file.size),
      wideValues: file.isWide ? [file.size, file.packedSize, file.offset] : [])
    // The Unix type and mode, and below them the directory bit of MS-DOS.
    let type: UInt64 = entry.content == .directory ? 0x4000_0010 : 0x8000_0000
    let madeOnUnix: UInt64 = 0x0300 | 45
    self.directory += Self.fields((0x0201_4b50, 4), (madeOnUnix, 2)) + header.fixed
    self.directory += Self.fields(
      (0, 6), (type | UInt64(entry.mode.rawValue) << 16, 4), (file.isWide ? Self.wide : file.offset, 4))
    self.directory += header.variable
    self.entryCount += 1
  }

  private typealias Header = (fixed: [UInt8], variable: [UInt8])

  /// The parts that the local header and the central directory share.
  private func header(_ entry: ArchiveEntry, sizes: (packed: UInt64, plain: UInt64), wideValues: [UInt64]) -> Header {
    let name: [UInt8] = entry.content == .directory ? entry.name + [UInt8(ascii: "/")] : entry.name
    var extra: [UInt8] = []
    if !wideValues.isEmpty {
      extra = Self.fields((1, 2), (UInt64(8 * wideValues.count), 2)) + wideValues.flatMap { Self.fields(($0, 8)) }
    }
    // The "extended timestamp" needs no time zone.
    if let seconds = UInt32(exactly: entry.modified.seconds) {
      extra += Self.fields((0x5455, 2), (5, 2), (1, 1), (UInt64(seconds), 4))
    }
    let version: UInt64 = self.current.isWide ? 45 : 20
    // Bit 11: the name is UTF-8. Bit 3: a descriptor follows the content.
    let (flags, method): (UInt64, UInt64) = self.current.isStreamed ? (0x808, 8) : (0x800, 0)
    let (packed, plain): (UInt64, UInt64) = wideValues.isEmpty ? sizes : (Self.wide, Self.wide)
    let fixed: [UInt8] = Self.fields(
      (version, 2), (flags, 2), (method, 2), (Self.dosTime(entry.modified), 4), (UInt64(self.current.checksum), 4),
      (packed, 4), (plain, 4), (UInt64(name.count), 2), (UInt64(extra.count), 2))
    return (fixed, name + extra)
  }

  /// The server's local time, within the years 1980 to 2107 that the field can hold.
  private static func dosTime(_ time: Timestamp) -> UInt64 {
    var seconds: Int = Int(min(max(time.seconds, 0), 4_354_646_400))
    var parts: tm = tm()
    guard localtime_r(&seconds, &parts) != nil, parts.tm_year >= 80 else { return 0x0021_0000 }
    let day: Int32 = (parts.tm_year - 80) << 9 | (parts.tm_mon + 1) << 5 | parts.tm_mday
    let clock: Int32 = parts.tm_hour << 11 | parts.tm_min << 5 | parts.tm_sec / 2
    return UInt64(day) << 16 | UInt64(clock)
  }

  /// Little-endian numbers of up to eight bytes.
  private static func fields(_ fields: (value: UInt64, byteCount: Int)...) -> [UInt8] {
    var bytes: [UInt8] = []
    for field in fields { withUnsafeBytes(of: field.value.littleEndian) { bytes += $0.prefix(field.byteCount) } }
    return bytes
  }

  private mutating func counted(_ bytes: [UInt8]) -> [UInt8] {
    self.offset += UInt64(bytes.count)
    return bytes
  }
}
