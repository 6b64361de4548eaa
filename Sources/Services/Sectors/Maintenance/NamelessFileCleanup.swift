// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore

/// Removes files without a name that no client needs any more.
package struct NamelessFileCleanup: Sendable {
  private let cluster: SectorCluster

  package init(_ cluster: SectorCluster) { self.cluster = cluster }

  /// Removes files without a name that were kept because they were open, and are closed now. Handles a few at a time.
  /// Call this on the leader at regular intervals.
  ///
  /// Usually the filesystem service that closes such a file removes it. But that service may have stopped, and the
  /// cluster may have no other process that cleans up.
  ///
  /// - Returns: whether any were removed, so that there may be more.
  package func removeUnlinkedFiles() async throws(SectorError) -> Bool {
    let term = try await self.cluster.requireLeadingTerm()
    // If nothing was open, no such file exists.
    guard self.cluster.openFiles.wasAnyOpen else { return false }
    var unlinked: [(FileID, Version)] = []
    for file in try await self.cluster.openFiles.markedInodesNotOpen()
    where unlinked.count < SectorCluster.namelessFilesPerBatchMax {
      // Skip damaged records, and continue with the other files.
      guard let record = try? await self.cluster.possiblyStaleRecord(file), record.attributes.part.type == .file,
        record.links.part.count == 0, record.links.part.pending?.isRemovedWhileOpen == true
      else { continue }
      unlinked.append((file, record.version))
    }
    return await self.cluster.removeNamelessFiles(unlinked, in: term) > 0
  }

  /// Removes uploads that no process has continued since many scans ago. Call this on the leader at regular intervals.
  ///
  /// Filesystem services that are members of the cluster do this, too, and sooner. But all members may only store data
  /// that they cannot read.
  ///
  /// - Returns: the number of removed uploads.
  package func removeAbandonedUploads(_ scan: inout AbandonedUploadScan) async throws(SectorError) -> Int {
    let term = try await self.cluster.requireLeadingTerm()
    var found: [FileID: Version] = [:]
    for file in try await self.cluster.openFiles.markedInodesNotOpen() {
      // Skip damaged records, and continue with the other files.
      guard let record = try? await self.cluster.possiblyStaleRecord(file), Self.isUnfinishedUpload(record) else {
        continue
      }
      found[file] = record.version
    }
    let abandoned = Array(scan.abandonedUploads(among: found))
    var count = 0
    for start in stride(from: 0, to: abandoned.count, by: SectorCluster.namelessFilesPerBatchMax) {
      let batch = abandoned[start..<min(start + SectorCluster.namelessFilesPerBatchMax, abandoned.count)]
      count += await self.cluster.removeNamelessFiles(batch.map { ($0.key, $0.value) }, in: term)
    }
    return count
  }

  private static func isUnfinishedUpload(_ record: InodeRecord) -> Bool {
    guard record.attributes.part.type == .file, record.links.part.count == 0, let mark = record.links.part.pending,
      !mark.isRemovedWhileOpen
    else { return false }
    // A directory of this cluster gets the name in the commit that removes the mark. One of another cluster gets it
    // before, so the file may have a name, unless the mark says that its content is incomplete.
    return mark.directory.generation == record.fileID.generation || mark.isUploading
  }
}

/// Finds uploads that no process continues, by comparing regular scans.
///
/// It counts scans and not time, so that uploads do not seem abandoned after this machine was asleep.
package struct AbandonedUploadScan: Sendable {
  /// How many successive scans must find an upload unchanged. An upload in progress changes its inode every 15 seconds.
  package static let unchangedScansMin = 7

  private var uploads: [FileID: (version: Version, scanCount: Int)] = [:]

  package init() {}

  /// - Parameter found: all unfinished uploads, with the versions of their inodes.
  /// - Returns: the abandoned ones.
  mutating func abandonedUploads(among found: [FileID: Version]) -> [FileID: Version] {
    let known = self.uploads
    self.uploads = [:]
    var abandoned: [FileID: Version] = [:]
    for (file, version) in found {
      let earlierCount = if let upload = known[file], upload.version == version { upload.scanCount } else { 0 }
      self.uploads[file] = (version, earlierCount + 1)
      if earlierCount + 1 >= Self.unchangedScansMin { abandoned[file] = version }
    }
    return abandoned
  }
}
