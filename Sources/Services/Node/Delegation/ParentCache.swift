// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Inodes
internal import Logging
internal import NIOPosix
internal import Support

/// Stores copies of the parent cluster's records on the node's disk, for the next start: see ``ParentCacheFile``. A
/// full disk or a damaged file is not an error; the process must then reach the parent cluster before it serves.
struct ParentCache: Sendable {
  let home: DelegatedHome
  let volumes: RemoteVolumes
  let path: String
  let pool: NIOThreadPool
  let jobs: JobMonitor
  let logger: Logger

  /// Passes the copies of an earlier run to a filesystem service, if they verify.
  func restore(to filesystem: FilesystemParts) async {
    guard let copies = await self.read() else { return }
    do { try AncestorPersistence(filesystem.core).restore(copies) } catch { self.warn("\(error)") }
  }

  /// The copies of an earlier run; nil when there are none, or they do not verify.
  func read() async -> PersistedAncestors? {
    let path = self.path
    let file: ParentCacheFile
    do {
      let read = try await self.pool.runIfActive { () -> Result<ParentCacheFile?, NodeError> in
        do throws(NodeError) { return .success(try ParentCacheFile.read(path)) } catch { return .failure(error) }
      }
      guard let found = try read.get() else { return nil }
      file = found
    } catch {
      self.warn("\(error)")
      return nil
    }
    for chain in file.chains { self.volumes.add(signer: chain) }
    for record in file.copies.homeAndAncestorRecords {
      let cluster = self.home.ancestors.first { $0.generation == record.fileID.generation }
      guard let cluster, self.volumes.hasValidSignatures(record, servedBy: cluster.path) else {
        self.warn("a record does not verify")
        return nil
      }
    }
    guard file.copies.homeAndAncestorRecords.first?.fileID == self.home.directory,
      file.copies.homeAndAncestorRecords.last?.fileID == .rootDirectory
    else {
      self.warn("the records belong to other directories")
      return nil
    }
    return file.copies
  }

  private func warn(_ why: String) {
    self.logger.warning(
      """
      the cached records of the parent cluster cannot be used: this node serves nothing until it reaches one of \
      that cluster's nodes
      """,
      metadata: ["file": "\(self.path)", "why": "\(why)"])
  }

  /// Stores the present copies, if they have changed.
  ///
  /// - Parameter written: the copies that this run stored last; nil before the first call.
  func write(_ filesystem: FilesystemParts, after written: inout PersistedAncestors?) async {
    await self.write(await AncestorPersistence(filesystem.core).fetch(), after: &written)
  }

  /// Stores copies, if they have changed.
  ///
  /// - Parameters:
  ///   - copies: nil if there are no valid copies. Then the stored ones are removed.
  ///   - written: the copies that this run stored last; nil before the first call.
  func write(_ copies: PersistedAncestors?, after written: inout PersistedAncestors?) async {
    let (path, former) = (self.path, written)
    // After a failure, the former file is still useful.
    await self.jobs.attempt("caching the records of the parent cluster") {
      guard copies != former || copies == nil else { return }
      let file = copies.flatMap { copies in
        self.volumes.signers(of: copies.homeAndAncestorRecords).map { ParentCacheFile(copies: copies, chains: $0) }
      }
      if let file {
        let isKept = try await self.pool.runIfActive { try file.writeUnlessTooLarge(path) }
        if !isKept {
          self.logger.debug("the records of the parent cluster are too large to be cached")
        }
      } else if copies == nil {
        // Remove the stored copies: they could not be used, or this process may no longer read the records.
        try await self.pool.runIfActive { if OwnerOnlyFiles.exists(path) { OwnerOnlyFiles.removeTree(path) } }
      } else {
        // A signer is no longer known. The next call retries.
        return
      }
      written = copies
    }
  }
}
