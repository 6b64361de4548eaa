// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Inodes
private import Support
internal import Trust

// A search for a path begins at a file or directory for which the caller has a readcap.
extension BackupTree {
  /// The file or directory at which the search for a path begins: the nearest one at or above the path that the caller
  /// has identified, and otherwise the root directory.
  func start(for path: TreePath) async throws -> FoundFile {
    if let known = self.state.withLock({ $0.starts.last { $0.path.isSameOrAncestor(of: path) } }) { return known }
    let start: FoundFile
    if let identified = try await self.identifiedStart(for: path) {
      start = identified
    } else if let root = try await self.rootDirectory() {
      start = root
    } else {
      throw try await self.fileIDRequiredError(path)
    }
    self.state.withLock { $0.starts.append(start) }
    return start
  }

  private func identifiedStart(for path: TreePath) async throws -> FoundFile? {
    let candidates = self.identified.filter { $0.key.isSameOrAncestor(of: path) }
    guard let (place, file) = candidates.max(by: { $0.key.depth < $1.key.depth }) else { return nil }
    let record = try await self.record(of: file, at: place)
    guard let key = self.keyFromReadcap(of: record) else {
      throw Self.error(.noKey, "you had no key for \(file) when the backup was made", path)
    }
    return FoundFile(record: record, keys: [key], path: place)
  }

  /// Nil if the caller has no readcap for it.
  private func rootDirectory() async throws -> FoundFile? {
    let record = try await self.record(of: BlocktreeClient.FileID(Inodes.FileID.rootDirectory), at: .root)
    return self.keyFromReadcap(of: record).map { FoundFile(record: record, keys: [$0], path: .root) }
  }

  // MARK: Other readcaps

  /// The error for a caller without the key of the root directory.
  ///
  /// Only the key of a directory reveals the names in it. So this caller must say which id the file or directory has
  /// whose key the caller does have. The error lists the ids that are possible for the path.
  private func fileIDRequiredError(_ path: TreePath) async throws -> BlocktreeError {
    var fitting = Set<String>()
    for record in try await self.recordsWithReadcap() {
      guard let key = self.keyFromReadcap(of: record) else { continue }
      for depth in await self.depths(of: record) {
        guard let place = path.prefix(depth: depth) else { continue }
        let start = FoundFile(record: record, keys: [key], path: place)
        do {
          _ = try await self.find(path, from: start, followsLink: true)
          fitting.insert("--directory \(place)=\(start.file)")
        } catch let error as BlocktreeError
          where [.notFound, .notDirectory, .noKey, .loop].contains(error.reason)
        {
          // The path does not lead through this directory.
        }
      }
    }
    guard !fitting.isEmpty else {
      return Self.error(
        .noKey,
        "you had no key for this file or for a directory above it when the backup was made; the owner can use --root-key",
        path)
    }
    return Self.error(
      .noKey,
      "finding this path needs the key of /; to use the key that you have, add "
        + fitting.sorted().joined(separator: " or "), path)
  }

  /// All records with a readcap for the caller. Reads all records of the backups.
  private func recordsWithReadcap() async throws -> [InodeRecord] {
    let keyID = Digest32(sha256: self.keys.agreement.publicKey.x963Representation)
    var found: [InodeRecord] = []
    for generation in self.choice.generations {
      let storage = try self.storage(of: generation)
      try await storage.finder.forEachRecord { item in
        // Decoding all records would take most of the time.
        guard Self.isContained(keyID, in: item.bytes), let record = BackupStorage.record(in: item) else { return }
        let file = BlocktreeClient.FileID(record.fileID)
        guard file.generation == generation else { return }
        found.append(try await self.record(of: file, at: .root))
      }
    }
    return found
  }

  private static func isContained(_ digest: Digest32, in bytes: [UInt8]) -> Bool {
    digest.withUnsafeBytes { digest in
      bytes.withUnsafeBytes { bytes in
        let first = digest.loadUnaligned(as: UInt64.self)
        var offset = 0
        while offset + digest.count <= bytes.count {
          if bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self) == first,
            bytes[offset..<offset + digest.count].elementsEqual(digest)
          {
            return true
          }
          offset += 1
        }
        return false
      }
    }
  }

  /// How many names the paths of a file have. A directory has one path, and other files can have several.
  private func depths(of record: InodeRecord) async -> Set<Int> {
    var depths = Set<Int>()
    for parent in Set(record.links.part.parents) {
      var next = parent
      for depth in 1...TreePath.byteCountMax / 2 {
        if next == .rootDirectory {
          depths.insert(depth)
          break
        }
        // Without a backup of the parent's cluster, the depth is unknown.
        guard let above = try? await self.record(of: BlocktreeClient.FileID(next), at: .root).links.part.parents.first
        else { break }
        next = above
      }
    }
    return depths
  }
}
