// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support
internal import Trust

/// A file that is read repeatedly with the caller's own key, even after it was renamed.
///
/// Processes do not know that the file is open, so it is gone as soon as its last name is removed.
package final class SealedOpenFile: Sendable {
  private struct State {
    var inode: FileIDWithKeys
    /// The content of the version read last, with its cached tree nodes; nil for a credential file.
    var content: SealedContent?
  }

  /// The file at the time of opening.
  package let info: FileInfo
  private let directory: SealedDirectory
  private let path: TreePath
  private let state: Mutex<State>

  init(_ directory: SealedDirectory, _ found: SealedDirectory.FoundFile, _ content: SealedContent?, info: FileInfo) {
    self.directory = directory
    self.path = found.path
    self.info = info
    self.state = Mutex(State(inode: found.inode, content: content))
  }

  /// Describes the current version of the file.
  ///
  /// - Throws: ``BlocktreeError`` with the reason ``BlocktreeError/Reason/versionGone`` if the file was removed.
  package func describe() async throws -> FileInfo { FileInfo(try await self.currentFile().record) }

  /// The extended attributes, by name.
  package func extendedAttributes() async throws -> [String: [UInt8]] {
    try await self.directory.retryingWhileChanging(self.path) {
      let found = try await self.currentFile()
      if found.type == .credential { return [:] }
      return try await self.lazyContent(of: found).extendedAttributes()
    }
  }

  /// Reads a part of the current version. Returns fewer bytes at the end of the file. `count` must not exceed 1 MiB.
  package func read(at offset: UInt64, count: Int) async throws -> FileBytes {
    let (end, overflows) = offset.addingReportingOverflow(UInt64(max(0, count)))
    let range = offset..<(overflows ? .max : end)
    return try await self.directory.retryingWhileChanging(self.path) {
      // Read the cached version at the same time. It is usually still current, and then this saves a round trip.
      let held = self.state.withLock { $0.content }
      async let early = Self.fetchSpeculatively(range, ofCachedVersion: held)
      let found = try await self.currentFile()
      if let credential = SealedDirectory.credential(in: found) {
        let part = range.clamped(to: 0..<UInt64(credential.count))
        return FileBytes(
          info: FileInfo(found.record), bytes: Array(credential[Int(part.lowerBound)..<Int(part.upperBound)]))
      }
      if held?.record.version == found.record.version, let part = try await early {
        return self.cacheTreeNodes(part)
      }
      return self.cacheTreeNodes(try await Self.read(range, of: self.lazyContent(of: found)))
    }
  }

  /// Finds out whether an offset is in data or in a hole, and where that ends.
  package func dataOrHole(at offset: UInt64) async throws -> FileExtent {
    try await self.directory.retryingWhileChanging(self.path) {
      let found = try await self.currentFile()
      let info = FileInfo(found.record)
      guard offset < info.size, info.holeByteCount > 0 else { return FileExtent(dataOf: info) }
      // Reuse the cached tree nodes if the version is the same.
      let held = self.state.withLock { $0.content }
      var content =
        if let held, held.record.version == found.record.version { held } else { try await self.lazyContent(of: found) }
      let stretch = try await ChangeDuringRead.detectingChanges { try await content.dataOrHoleExtent(at: offset, info) }
      self.cacheTreeNodes(content)
      return stretch
    }
  }

  /// The bytes that were read, and the content with its cached tree nodes.
  private typealias Part = (content: SealedContent, bytes: [UInt8])

  private static func fetchSpeculatively(
    _ range: Range<UInt64>, ofCachedVersion content: SealedContent?
  ) async throws -> Part? {
    guard let content else { return nil }
    return try await self.read(range, of: content)
  }

  private static func read(_ range: Range<UInt64>, of content: SealedContent) async throws -> Part {
    var content = content
    let bytes = try await ChangeDuringRead.detectingChanges { try await content.read(range) }
    return (content, bytes)
  }

  private func cacheTreeNodes(_ part: Part) -> FileBytes {
    self.cacheTreeNodes(part.content)
    return FileBytes(info: FileInfo(part.content.record), bytes: part.bytes)
  }

  /// Caches the content. If several reads run at the same time, the latest version stays.
  private func cacheTreeNodes(_ content: SealedContent) {
    self.state.withLock { state in
      if let held = state.content, held.record.version > content.record.version { return }
      state.content = content
    }
  }

  /// The current record of the file.
  private func currentFile() async throws -> SealedDirectory.FoundFile {
    let lead = self.state.withLock { $0.inode }
    do {
      let record = try await self.directory.inodes.record(of: lead, at: self.path)
      return SealedDirectory.FoundFile(record: record, inode: lead, path: self.path)
    } catch let change as ChangeDuringRead {
      throw BlocktreeError(
        code: .aborted, reason: .versionGone, message: "The file was removed while it was open.",
        metadata: change.error.metadata)
    }
  }

  private func lazyContent(of found: SealedDirectory.FoundFile) async throws -> SealedContent {
    do { return try await self.directory.lazyContent(of: found) } catch let change as ChangeDuringRead {
      // The file has a new key. If the file still exists, its directory contains that key.
      let other = try await self.directory.findFile(at: self.path)
      guard other.inode.file == found.inode.file else { throw change.error }
      self.state.withLock { $0.inode = other.inode }
      return try await self.directory.lazyContent(of: other)
    }
  }
}
