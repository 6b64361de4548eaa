// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Finds the share that contains all names of a file. Owner and mode give access under a name outside, so a member may
/// change them only if there is none.
struct CommonShare: Sendable {
  let core: Filesystem

  /// Whether the file has a name, and all of its names are in one share in which the caller may write.
  func hasWriter(_ caller: CallerIdentity, for file: InodeRecord) async throws(FilesystemError) -> Bool {
    var (pending, visited): ([FileID], Set<FileID>) = (file.links.part.parents, [])
    var common: Share?
    while let directory = pending.popLast() {
      guard visited.insert(directory).inserted else { continue }
      guard visited.count <= Self.directoryCountMax, let record = try await self.record(of: directory) else {
        return false
      }
      var share: Share? = record.attributes.part.share
      if share == nil, directory == self.core.home.fileID {
        share = try await self.core.accessAboveHome(for: caller).share
      } else if share == nil, let parent = record.links.part.parents.first {
        pending.append(parent)
        continue
      }
      guard share != nil, common == nil else { return false }
      common = share
    }
    return await StandIn(self.core, for: caller).applied(to: common)?.role(of: caller) ?? .reader >= .writer
  }

  private static let directoryCountMax: Int = 16_384

  /// Nil if the directory was removed, or is closed to this process.
  private func record(of directory: FileID) async throws(FilesystemError) -> InodeRecord? {
    if directory == self.core.home.fileID {
      return try await self.core.newestVersionOrStaleHome(self.core.homeDirectory)?.known.record
    }
    do throws(FilesystemError) {
      guard let record = try await self.core.newestRecord(directory) else { return nil }
      try await self.core.verify(record)
      return record
    } catch {
      guard case .permissionDenied = error else { throw error }
      return nil
    }
  }
}
