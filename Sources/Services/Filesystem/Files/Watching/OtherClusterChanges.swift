// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// Finds changes of inodes that other clusters store. This process does not have their log, so it reads their records
/// from time to time.
struct OtherClusterChanges: Sendable {
  /// Reads some inodes at a time, in a fixed order, and then begins again.
  private struct RoundRobin: Sendable {
    /// The last known version of each inode.
    var versions: [FileID: Version] = [:]
    /// The inode that was read last.
    var last: FileID?

    /// The next inodes to read.
    mutating func next(of files: Set<FileID>, countMax: Int) -> ArraySlice<FileID> {
      if files.isEmpty { return [] }
      let files = files.sorted()
      let start = self.last.flatMap { last in files.firstIndex { $0 > last } } ?? 0
      let next = (files[start...] + files[..<start]).prefix(countMax)
      self.last = next.last
      return next
    }
  }

  /// An inode that is read for the first time is reported if it has changed since this time. Nanoseconds since 1970
  /// UTC.
  private let start: Int64
  private var directories = RoundRobin()
  private var files = RoundRobin()

  /// - Parameter start: the beginning of the watch, by the clock of this process.
  init(since start: Int64) { self.start = start - WatchLimits.clockDifferenceMax }

  /// Reads the next directories and files of a watch.
  ///
  /// - Parameters:
  ///   - countMax: how many of each to read.
  ///   - isFirst: whether the watch begins now, so that earlier changes need no events.
  mutating func find(
    in watch: DirectoryWatch, countMax: Int, isFirst: Bool, _ filesystem: Filesystem
  ) async throws(FilesystemError) -> [ChangedInode] {
    var changes: [ChangedInode] = []
    for file in self.directories.next(of: watch.otherClusterDirectories, countMax: countMax) {
      guard let record = try await Self.record(of: file, in: filesystem) else { continue }
      let known = self.directories.versions.updateValue(record.version, forKey: file)
      if !isFirst, let change = self.change(of: record, since: known) {
        changes.append(change)
      } else if known == nil {
        // The names may have changed since they were read. Return a change that no part of the record belongs to: it
        // only makes the watch compare the names.
        let next = record.version.next
        changes.append(ChangedInode(fileID: file, firstVersion: next, lastVersion: next))
      }
    }
    for file in self.files.next(of: watch.otherClusterFiles, countMax: countMax) {
      guard let record = try await Self.record(of: file, in: filesystem) else { continue }
      let known = self.files.versions.updateValue(record.version, forKey: file)
      if !isFirst, let change = self.change(of: record, since: known) { changes.append(change) }
    }
    return changes
  }

  private func change(of record: InodeRecord, since known: Version?) -> ChangedInode? {
    let isNew = known.map { $0 < record.version } ?? ((record.acceptance?.accepted ?? 0) > self.start)
    guard isNew else { return nil }
    // The time of acceptance covers only the last change, which may have followed a write.
    let content: ContentPart = record.content.part
    let first: Version = content.modified.nanoseconds > self.start ? content.version : record.version
    return ChangedInode(fileID: record.fileID, firstVersion: known?.next ?? first, lastVersion: record.version)
  }

  /// The newest record; nil if the file was removed. Also nil if the other cluster cannot be reached: its changes are
  /// found later.
  private static func record(
    of file: FileID, in filesystem: Filesystem
  ) async throws(FilesystemError) -> InodeRecord? {
    do throws(FilesystemError) { return try await filesystem.newestRecord(file) } catch {
      guard case .sector = error else { throw error }
      return nil
    }
  }
}
