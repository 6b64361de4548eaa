// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
private import Support
internal import Trust

/// Thrown when records and contents do not fit together, because they have changed between the reads. The operation
/// should be retried. If it is not, `error` is the reason for the failure.
struct ChangeDuringRead: Error {
  let error: BlocktreeError

  /// Runs `body`, and converts the errors of a changed or removed inode to `ChangeDuringRead`.
  static func detectingChanges<Result>(_ body: () async throws -> Result) async throws -> Result {
    do {
      return try await body()
    } catch let error as BlocktreeError where error.reason == .versionGone || error.reason == .notFound {
      throw ChangeDuringRead(error: error)
    }
  }
}

/// The id of an inode and the keys for it, from its entry in a decrypted directory or from a filesystem service.
struct FileIDWithKeys: Sendable {
  let file: FileID
  /// Nil if unknown, because the id comes from a filesystem service.
  let type: Inodes.FileType?
  /// Keys of different epochs. Empty if the caller needs a readcap.
  let keys: [FileKey]

  init(_ file: FileID, type: Inodes.FileType? = nil, keys: [FileKey] = []) {
    self.file = file
    self.type = type
    self.keys = keys
  }

  init(_ entry: Inodes.DirectoryEntry) {
    // If the inode is in another cluster than its name, either key may be the right one for a moment.
    self.init(FileID(entry.fileID), type: entry.type, keys: [entry.key, entry.nextKey].compactMap(\.self))
  }
}

/// Reads inodes from the processes that store them, which need no key. Verifies the records, and decrypts them with
/// keys from a directory entry or from the caller's own readcaps.
///
/// Remembers which cluster stores each generation, and which records were verified.
final class SealedInodeReader: Sendable {
  let client: Client
  private let caller: Profile.Caller
  private let verified: SigningCache
  private let verificationCache = Mutex(VerificationCache())

  private struct VerificationCache {
    /// Verifiers for the clusters, by generation.
    var verifiers: [UInt64: StoredFileVerifier] = [:]
    /// Digests of records that were verified.
    var verified: Set<Digest32> = []
  }

  private static let verifiedRecordCountMax = 65_536
  /// The maximum number of records read by one call.
  private static let recordsPerCallMax = 256

  init(_ client: Client) throws(BlocktreeError) {
    guard let caller = client.core.profile.caller else {
      throw BlocktreeError(
        code: .failedPrecondition, reason: .profile, message: "An anonymous caller has no keys; use a profile.")
    }
    self.client = client
    self.caller = caller
    self.verified = SigningCache(root: client.core.profile.root)
  }

  // MARK: The start

  /// The nearest file or directory at or above a path for which the caller has a readcap.
  func nearestReadcap(of path: TreePath) async throws -> (path: TreePath, file: FileID) {
    let own = self.caller.credential.path.description
    var next: TreePath? = path
    while let place = next {
      do {
        let info = try await self.client.stat("\(place)")
        if info.readcaps.contains(where: { $0.utf8.elementsEqual(own.utf8) }) { return (place, info.id) }
      } catch let error as BlocktreeError
        where error.code == .permissionDenied || error.code == .notFound || error.reason == .noKey
      {
        // Continue further up, where the caller may have a readcap. The process may lack the key to look at this path.
      }
      next = place.parent
    }
    throw BlocktreeError(
      code: .failedPrecondition, reason: .noKey,
      message: "\(own) has no key for this, nor for a directory above that it may look at",
      metadata: ["path": "\(path)", "principal": own])
  }

  // MARK: Records

  /// Reads the records of several inodes in one call per cluster, as far as their clusters are known. The records must
  /// still be verified with ``record(of:at:fetched:)``.
  func fetchUnverifiedRecords(_ files: [FileID]) async throws -> [FileID: InodeRecord] {
    var found: [FileID: InodeRecord] = [:]
    let verifiers = self.verificationCache.withLock { $0.verifiers }
    for (generation, files) in Dictionary(grouping: files.prefix(Self.recordsPerCallMax), by: \.generation) {
      guard let verifier = verifiers[generation] else { continue }
      do {
        for (file, record) in zip(files, try await verifier.unverifiedRecords(of: files)) { found[file] = record }
      } catch let error as BlocktreeError where error.code != .unavailable {
        // Ignore the error, which may concern only one of the inodes, or one that is no longer on the path. The caller
        // then reads them one by one.
      }
    }
    return found
  }

  /// Reads and verifies the record of an inode.
  ///
  /// - Parameters:
  ///   - place: the path of the inode.
  ///   - fetched: the record, if it was already read.
  /// - Throws: `ChangeDuringRead` if the inode does not exist.
  func record(
    of inode: FileIDWithKeys, at place: TreePath, fetched: InodeRecord? = nil
  ) async throws -> InodeRecord {
    let verifier = try await self.verifier(forClusterStoring: inode.file, at: place)
    let record: InodeRecord
    if let fetched {
      record = fetched
    } else {
      record = try await ChangeDuringRead.detectingChanges { try await verifier.unverifiedRecord(of: inode.file) }
    }
    let digest = record.acceptanceDigest
    if !self.verificationCache.withLock({ $0.verified.contains(digest) }) {
      try await verifier.verify(record)
      self.verificationCache.withLock { state in
        if state.verified.count >= Self.verifiedRecordCountMax { state.verified = [] }
        state.verified.insert(digest)
      }
    }
    if let type = inode.type, type != record.attributes.part.type {
      throw BlocktreeError.damaged(inode.file, "Its directory names the wrong type, \(type)")
    }
    return record
  }

  /// The cluster that stores an inode.
  func sectors(storing file: FileID, at place: TreePath) async throws -> SectorClient {
    try await self.verifier(forClusterStoring: file, at: place).sectors
  }

  private func verifier(forClusterStoring file: FileID, at place: TreePath) async throws -> StoredFileVerifier {
    if let known = self.verificationCache.withLock({ $0.verifiers[file.generation] }) { return known }
    let sectors = try await self.client.sectors(storing: file, at: "\(place)")
    let verifier = StoredFileVerifier(self.client, sectors, self.verified)
    self.verificationCache.withLock { $0.verifiers[file.generation] = verifier }
    return verifier
  }

  // MARK: Keys

  /// Returns the content of an inode with a verified record. It is fetched and decrypted when it is read.
  ///
  /// - Throws: `ChangeDuringRead` if no key of the content's epoch is known; ``BlocktreeError`` if a retry cannot help.
  func lazyContent(of record: InodeRecord, _ inode: FileIDWithKeys, at place: TreePath) async throws -> SealedContent {
    let attributes = record.attributes.part
    guard attributes.type != .credential else { throw Self.notEncrypted(place) }
    let epoch = record.content.part.keyEpoch
    let keys = inode.keys + [self.openReadcap(of: record)].compactMap(\.self)
    if let key = keys.first(where: { $0.epoch == epoch }) {
      return try SealedContent(record, key: key, try await self.sectors(storing: inode.file, at: place))
    }
    let message =
      switch (keys.isEmpty, inode.type) {
      case (true, nil):
        "the readcap of \(self.caller.credential.path) for \(place) was taken back, or is for older keys"
      case (true, _): "\(place) is key-isolated, and there is no readcap of it"
      case (false, _): "\(place) was given a new key (epoch \(epoch)), and the available key is from an earlier epoch"
      }
    let error = BlocktreeError(
      code: .failedPrecondition, reason: .noKey, message: message,
      metadata: ["file": "\(inode.file)", "path": "\(place)"])
    // A directory that was cut off stays without a key, so do not retry.
    if keys.isEmpty, inode.type != nil, attributes.isCutOff { throw error }
    throw ChangeDuringRead(error: error)
  }

  /// The key in the caller's own readcap, of any epoch; nil if no readcap can be decrypted.
  private func openReadcap(of record: InodeRecord) -> FileKey? {
    record.keyFromReadcap(for: self.caller.keys.agreement, in: self.caller.credential.domain)
  }

  private static func notEncrypted(_ place: TreePath) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .wrongType,
      message: "A credential file is not encrypted: it is read without a key.", metadata: ["path": "\(place)"])
  }
}
