// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Compares a new content with the file that it replaces, from the first byte to the last. If their content and time
/// are equal, that file needs no version. Bytes that cannot be read, or not in time, count as different.
actor ContentComparison {
  /// One content of a file, with its modification time.
  struct Stamp: Hashable, Sendable {
    let file: FileID
    let version: Version
    let modified: FileTime
  }

  /// The time for one step, in nanoseconds. The client sees no progress meanwhile.
  private static let stepTimeMax: Int64 = 5_000_000_000

  nonisolated let stamp: Stamp
  private let core: Filesystem
  /// Nil after a difference.
  private var former: StoredBytes?

  /// Nil unless the caller may read the file. Other callers could test guesses of its content, also by measuring time.
  init?(
    with record: InodeRecord, key: FileKey?, _ access: PathAccess, for caller: CallerIdentity, in core: Filesystem
  ) {
    let file: AttributesPart = record.attributes.part
    guard file.type == .file, access.permits(.read, by: file, for: caller) else { return nil }
    self.stamp = Stamp(record)
    self.core = core
    self.former = StoredBytes(record, key: key, core.content)
  }

  /// Compares the next bytes. A gap before them is a hole.
  func compare(_ bytes: ArraySlice<UInt8>, at offset: UInt64) async {
    guard var former = self.former.take(), await self.skipZeros(in: &former, until: offset, by: self.deadline) else {
      return
    }
    var rest: ArraySlice<UInt8> = bytes
    while !rest.isEmpty {
      guard let old = await former.read(until: offset + UInt64(bytes.count)), old[...] == rest.prefix(old.count) else {
        return
      }
      rest = rest.dropFirst(old.count)
    }
    self.former = former
  }

  /// Compares the first bytes, which another inode stores.
  func compare(stored record: InodeRecord, key: FileKey?) async {
    guard var former = self.former.take() else { return }
    var next: StoredBytes = StoredBytes(record, key: key, self.core.content)
    let deadline: Int64 = self.deadline
    while next.offset < next.size {
      await next.skipHole(until: next.size)
      guard self.core.now() < deadline, await self.skipZeros(in: &former, until: next.offset, by: deadline) else {
        return
      }
      if next.offset == next.size { break }
      guard let new = await next.read(until: next.size), await former.read(until: next.offset) == new else { return }
    }
    self.former = former
  }

  /// The stamp of the former file if the whole content is equal. The rest of the new content is a hole.
  func finish(size: UInt64) async -> Stamp? {
    guard var former = self.former, former.size == size else { return nil }
    return await self.skipZeros(in: &former, until: size, by: self.deadline) ? self.stamp : nil
  }

  private var deadline: Int64 { self.core.now() + Self.stepTimeMax }

  private func skipZeros(in bytes: inout StoredBytes, until end: UInt64, by deadline: Int64) async -> Bool {
    while bytes.offset < end, self.core.now() < deadline {
      await bytes.skipHole(until: end)
      if bytes.offset < end, await bytes.read(until: end)?.allSatisfy({ $0 == 0 }) != true { return false }
    }
    return bytes.offset == end
  }
}

extension ContentComparison.Stamp {
  init(_ record: InodeRecord) {
    self.init(file: record.fileID, version: record.content.part.plainVersion, modified: record.modified)
  }
}

/// Reads the content of a record in order.
private struct StoredBytes: Sendable {
  private let record: InodeRecord
  private let key: FileKey?
  private let io: FileContentIO
  private var tree: IntegrityTree
  private(set) var offset: UInt64 = 0

  init(_ record: InodeRecord, key: FileKey?, _ io: FileContentIO) {
    (self.record, self.key, self.io) = (record, key, io)
    self.tree = IntegrityTree(record.content.part)
  }

  var size: UInt64 { self.record.content.part.size }

  /// Reads at most one chunk; nil after a failure, and beyond the size.
  mutating func read(until limit: UInt64) async -> [UInt8]? {
    let (start, end): (UInt64, UInt64) = (self.offset, min(limit, self.offset + UInt64(FileContentIO.chunkByteCount)))
    guard start < end else { return nil }
    if self.tree.loadedNodeCount > 64 { self.tree.forgetUnchangedNodes() }
    self.offset = end
    return try? await self.io.read(
      start..<end, of: self.record.content.part, tree: &self.tree, key: self.key, version: self.record.version)
  }

  mutating func skipHole(until limit: UInt64) async {
    let content: ContentPart = self.record.content.part
    let sectorSize: UInt64 = UInt64(content.sectorSize)
    guard content.knownHoleSectorCount > 0, self.offset < self.size,
      let end = try? await self.io.endOfHole(
        at: self.offset / sectorSize, of: content, tree: &self.tree, version: self.record.version)
    else { return }
    self.offset = min(end * sectorSize, limit, self.size)
  }
}
