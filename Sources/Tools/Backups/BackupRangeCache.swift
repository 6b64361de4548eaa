// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Inodes
internal import SnapshotItems
internal import Support
internal import Trust

/// Remembers at the target which piece belongs to each range digest of one cluster. No backup depends on it: a missing
/// or damaged file only makes the process read these ranges again.
///
/// Each file has consecutive ranges, and is named by the key of the first. A backup reads and replaces the files in the
/// order of their keys, so only two are in memory. Look a range up before adding it.
actor BackupRangeCache {
  struct Entry: Equatable, Sendable {
    let piece: BackupPiece
    /// The modification time of the piece's file, in nanoseconds since 1970 UTC.
    let modified: Int64
  }

  private let location: any BackupLocation
  private let folder: String
  /// The files of earlier backups that lookups have not reached yet.
  private var unreadNames: ArraySlice<String>
  /// The files of earlier backups that were not replaced yet.
  private var formerNames: ArraySlice<String>
  private var entries: [Digest32: Entry] = [:]
  private var newName: String?
  private var newBytes: [UInt8] = []

  private static let entryByteCount: Int = 2 * Digest32.byteCount + 4 + 8
  private static let meanEntriesPerFile: Int = 1_024
  private static let entriesByteCountMax: Int = 8_192 * entryByteCount

  init(at location: any BackupLocation, domain: DomainID, generation: UInt64) async throws {
    let folder = "ranges/\(domain)-\(generation)"
    let names = try await location.list(folder)?.filter { $0.allSatisfy(\.isHexDigit) }.sorted() ?? []
    self.location = location
    self.folder = folder
    self.unreadNames = names[...]
    self.formerNames = names[...]
  }

  func entry(key: [UInt8], digest: Digest32) async throws -> Entry? {
    let name = Hex.text(key)
    let reached = self.unreadNames.prefix { $0 <= name }
    self.unreadNames.removeFirst(reached.count)
    if let last = reached.last { self.entries = Self.decode(try await self.read(last)) }
    return self.entries[digest]
  }

  func add(_ entry: Entry, key: [UInt8], digest: Digest32) async throws {
    if self.newName == nil { self.newName = Hex.text(key) }
    self.newBytes += digest.bytes + entry.piece.digest.bytes
    self.newBytes += withUnsafeBytes(of: UInt32(clamping: entry.piece.byteCount).littleEndian, Array.init)
    self.newBytes += withUnsafeBytes(of: entry.modified.littleEndian, Array.init)
    // The digest decides where a file ends, so that unchanged ranges give unchanged files.
    let ends = (Int(digest.bytes[0]) << 8 | Int(digest.bytes[1])) % Self.meanEntriesPerFile == 0
    guard ends || self.newBytes.count >= Self.entriesByteCountMax else { return }
    let last = Hex.text(key)
    try await self.write(replacing: self.formerNames.prefix { $0 <= last })
  }

  func finish() async throws {
    try await self.write(replacing: self.formerNames)
    try await self.location.removePartialFiles(in: self.folder)
  }

  private func write(replacing former: ArraySlice<String>) async throws {
    let bytes = Digest32(sha256: self.newBytes).bytes + self.newBytes
    if let name = self.newName, try await self.read(name) != bytes {
      try await self.location.write(bytes, to: "\(self.folder)/\(name)")
    }
    for name in former where name != self.newName { try await self.location.remove("\(self.folder)/\(name)") }
    self.formerNames.removeFirst(former.count)
    (self.newName, self.newBytes) = (nil, [])
  }

  /// Empty if the file is missing or unreadable.
  private func read(_ name: String) async throws -> [UInt8] {
    do {
      let limit = Digest32.byteCount + Self.entriesByteCountMax
      return try await self.location.readWhole("\(self.folder)/\(name)", limit: limit) ?? []
    } catch let error as BlocktreeError where error.isBackupDamage {
      return []
    }
  }

  /// Empty if the bytes are damaged.
  static func decode(_ bytes: [UInt8]) -> [Digest32: Entry] {
    var fields = BinaryFieldReader(bytes: bytes[...])
    func takeDigest() -> Digest32? { fields.take(Digest32.byteCount).flatMap { Digest32(bytes: $0) } }
    guard let checksum = takeDigest(), checksum == Digest32(sha256: Array(fields.bytes)) else { return [:] }
    var entries: [Digest32: Entry] = [:]
    while let range = takeDigest(), let digest = takeDigest(), let count = fields.number(4),
      let modified = fields.number(8), let piece = BackupPiece(digest: digest, byteCount: Int(count))
    {
      entries[range] = Entry(piece: piece, modified: Int64(bitPattern: modified))
    }
    return entries
  }
}
