// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// A principal's operation that has an id.
struct IdentifiedOperation: Sendable {
  var id: OperationID
  let principal: TreePath
  /// Nil while the data of an upload is still arriving.
  let request: RequestFingerprint?
  var forgottenFiles: ForgottenFiles?

  /// The operation under the id that all attempts use once this id is cancelled in the claimed cluster.
  fileprivate var successor: IdentifiedOperation {
    let digest: Digest32 = Digest32(sha256: Array("blocktree/next-session/v1".utf8) + self.id.session)
    var next: IdentifiedOperation = self
    next.id = OperationID(session: Array(digest.bytes.prefix(self.id.session.count)), sequence: self.id.sequence)
    return next
  }
}

/// The results that sessions store, by which the service recognizes a retry.
///
/// A session keeps one result for each operation, but only within one cluster. If attempts can commit in different
/// clusters, this process's own one decides between them: it stores either the result, or a *claim* that names the only
/// cluster where the id may commit.
struct OperationResults: Sendable {
  let filesystem: Filesystem

  /// Whether an attempt may commit in some cluster.
  enum Standing {
    /// An earlier attempt was applied. The inode is nil for a removal.
    case applied(FileID?)
    case admitted
    /// It may commit once the cluster is claimed.
    case unclaimed
  }

  static let fileByteCount: Int = 16

  /// The inode that an operation was about, if the operation was already applied.
  ///
  /// - Parameter generation: the generation that the operation changes.
  /// - Returns: nil when the operation was not applied; a nil inode when it was a removal.
  /// - Throws: `operationReused` when another request was applied with this id.
  func find(_ operation: IdentifiedOperation?, in generation: Generation) async throws(FilesystemError) -> FileID?? {
    guard var operation else { return nil }
    let own: Generation = self.filesystem.sectors.generation
    var stored: StoredResult? = try await self.stored(operation, in: own)
    if stored == nil, generation != own { stored = try await self.storedIfAdopted(operation, in: generation) }
    while let claimed = try await self.claimedGeneration(stored, operation) {
      stored = try await self.stored(operation, inClaimed: claimed)
      if stored?.isCancellation == false { break }
      operation = operation.successor
      stored = try await self.storedIfAdopted(operation, in: own)
    }
    return try await self.file(in: stored, operation)
  }

  /// Like ``find(_:in:)``, but lets a new operation commit only in the cluster of `file`.
  ///
  /// - Parameter operation: gets the id that the commit must complete.
  func findOrClaim(_ operation: inout IdentifiedOperation, changing file: FileID) async throws(FilesystemError)
    -> FileID??
  {
    while true {
      switch try await self.standing(of: &operation, in: file.generation) {
      case .applied(let file): return .some(file)
      case .admitted: return nil
      case .unclaimed:
        let digest: [UInt8] = try await self.digests.digest(of: operation, changing: [file])
        let claim: StoredResult = StoredResult(claiming: file.generation, digest)
        if try await self.store(claim, for: operation, in: self.filesystem.sectors.generation) == claim { return nil }
      }
    }
  }

  /// Like ``findOrClaim(_:changing:)`` for a change of names, but leaves the claim to ``claim(_:for:)``. So a batch
  /// needs one commit for all claims, and a refused change needs none.
  func standing(of operation: inout IdentifiedOperation, changingNamesIn directory: FileID)
    async throws(FilesystemError) -> Standing
  {
    let (own, home): (Generation, Generation) =
      (self.filesystem.sectors.generation, self.filesystem.home.fileID.generation)
    // No drain moves the home's names to this cluster, so a retry looks for the result where it is.
    guard directory.generation == home, home != own else {
      return try await self.standing(of: &operation, in: directory.generation)
    }
    return try await self.find(operation, in: home).map(Standing.applied) ?? .admitted
  }

  /// Lets operations commit only in another cluster.
  ///
  /// - Returns: false if one of them has got a result or a claim meanwhile. Then none is claimed.
  func claim(_ generation: Generation, for operations: [Commit.Operation]) async throws(FilesystemError) -> Bool {
    if operations.isEmpty { return true }
    let volume: any Volume = try await self.filesystem.volumes.volume(
      of: self.filesystem.sectors.generation, forwardsCommits: true)
    do throws(SectorError) {
      let claims: [(OperationID, StoredResult)] = operations.map {
        ($0.id, StoredResult(claiming: generation, $0.requestDigest))
      }
      return try await self.commit(claims, in: volume)
    } catch {
      if case .conflict = error { return false }
      guard await Self.isRetired(volume, after: error) else { throw volume.failure(error) }
      return true
    }
  }

  /// The result of an operation on a name whose path is not resolved yet. The result for a name directly in the home is
  /// in the generation that stores the home.
  ///
  /// - Parameter other: the second path of the request.
  func find(
    _ operation: IdentifiedOperation?, at name: FileReference, and other: FileReference? = nil, follow: Bool = false
  ) async throws(FilesystemError) -> FileID?? {
    let home: FilesystemHome = self.filesystem.home
    let isDirect: Bool = name.fileByID.map { $0.file == home.fileID } ?? (name.path.parent == home.path)
    let generation: Generation = isDirect ? home.fileID.generation : self.filesystem.sectors.generation
    do throws(FilesystemError) { return try await self.find(operation, in: generation) } catch {
      switch error {
      // An earlier attempt may have been applied with the path from a redirect. This one must follow the redirect too.
      case .sector(.operationReused): break
      // Another process has claimed a cluster that this one has not met yet. The path leads there.
      case .sector(.unreachable(let claimed))
      where claimed != self.filesystem.sectors.generation && self.filesystem.volumes.directory(of: claimed) == nil:
        break
      default: throw error
      }
      guard let principal = operation?.principal else { throw error }
      for path in [name, other].compactMap(\.self) {
        do throws(FilesystemError) {
          _ = try await self.filesystem.resolvedPath(of: path, for: .principal(principal), follow: follow)
        } catch {
          if case .redirected = error { throw error }
        }
      }
      return try await self.find(operation, in: generation)
    }
  }

  /// Stores a result for an operation that has none. A session keeps one result for each operation, so no attempt that
  /// is still under way can commit afterwards, at any process.
  ///
  /// - Returns: whether the operation was applied before it could be cancelled.
  func cancel(_ id: OperationID, of principal: TreePath) async throws(FilesystemError) -> Bool {
    let own: Generation = self.filesystem.sectors.generation
    var operation: IdentifiedOperation = IdentifiedOperation(id: id, principal: principal, request: nil)
    // This checks that the session belongs to the principal.
    _ = try await self.stored(operation, in: own)
    while true {
      let stored: StoredResult = try await self.store(.cancellation, for: operation, in: own)
      guard let claimed = stored.claimedGeneration else { return !stored.isCancellation }
      guard try await self.store(.cancellation, for: operation, in: claimed).isCancellation else { return true }
      operation = try await self.openSuccessor(of: operation)
    }
  }

  private var digests: RequestDigests { RequestDigests(filesystem: self.filesystem) }

  /// If another cluster is claimed and has not applied the operation, this cancels it there, and gives it its next id.
  private func standing(of operation: inout IdentifiedOperation, in generation: Generation)
    async throws(FilesystemError) -> Standing
  {
    let own: Generation = self.filesystem.sectors.generation
    while true {
      var stored: StoredResult? = try await self.stored(operation, in: own)
      if stored == nil, generation != own {
        stored = try await self.storedIfAdopted(operation, in: generation)
        return try await self.file(in: stored, operation).map(Standing.applied) ?? .unclaimed
      }
      if let claimed = try await self.claimedGeneration(stored, operation) {
        stored = try await self.stored(operation, inClaimed: claimed)
        if stored == nil, claimed != generation {
          stored = try await self.store(.cancellation, for: operation, in: claimed)
        }
        if stored?.isCancellation == true {
          operation = try await self.openSuccessor(of: operation)
          continue
        }
      }
      return try await self.file(in: stored, operation).map(Standing.applied) ?? .admitted
    }
  }

  /// Throws `sessionUnknown` unless the cluster has the session, and it belongs to the operation's principal. This
  /// process's own cluster must also be the session's origin.
  private func stored(_ operation: IdentifiedOperation, in generation: Generation) async throws(FilesystemError)
    -> StoredResult?
  {
    if generation == self.filesystem.sectors.generation,
      SessionOrigin.isOpenedElsewhere(operation.id.session, than: generation)
    {
      throw .sector(.sessionUnknown)
    }
    let volume: any Volume = try await self.filesystem.volumes.volume(of: generation)
    do throws(SectorError) {
      return try await volume.result(of: operation.id, by: operation.principal).map(StoredResult.init(bytes:))
    } catch {
      throw volume.failure(error)
    }
  }

  /// A cluster knows a session that was not opened there only if an operation has needed it. If it has forgotten the
  /// session since, it refuses to register it again, so the operation is not applied twice.
  private func storedIfAdopted(_ operation: IdentifiedOperation, in generation: Generation)
    async throws(FilesystemError) -> StoredResult?
  {
    do throws(FilesystemError) { return try await self.stored(operation, in: generation) } catch {
      guard case .sector(.sessionUnknown) = error else { throw error }
      return nil
    }
  }

  /// Throws `operationTooOld` if the cluster is drained and does not answer, because it may never return.
  private func stored(_ operation: IdentifiedOperation, inClaimed generation: Generation)
    async throws(FilesystemError) -> StoredResult?
  {
    do throws(FilesystemError) { return try await self.storedIfAdopted(operation, in: generation) } catch {
      let member: SectorCluster? = self.filesystem.role.replica(of: self.filesystem.sectors.generation)
      guard (try? member?.hasTakenBack(generation)) == true else { throw error }
      throw .sector(.operationTooOld)
    }
  }

  /// Stores a claim or a cancellation, unless the operation has a result in that cluster.
  ///
  /// - Returns: `marker`, or the earlier result.
  private func store(_ marker: StoredResult, for operation: IdentifiedOperation, in generation: Generation)
    async throws(FilesystemError) -> StoredResult
  {
    let volume: any Volume = try await self.filesystem.volumes.volume(of: generation, forwardsCommits: true)
    let isOwn: Bool = generation == self.filesystem.sectors.generation
    return try await Retry.whileNil { () async throws(FilesystemError) -> StoredResult? in
      do throws(SectorError) {
        if !isOwn {
          try await self.filesystem.volumes.registerSession(operation.id.session, of: operation.principal, in: volume)
        }
        if try await self.commit([(operation.id, marker)], in: volume) { return marker }
      } catch {
        guard !(isOwn && marker.isCancellation), await Self.isRetired(volume, after: error) else {
          throw volume.failure(error)
        }
        return try await self.stored(operation, in: generation) ?? marker
      }
      return try await self.stored(operation, in: generation)
    }
  }

  /// False if one of the operations has a result already.
  private func commit(_ markers: [(OperationID, StoredResult)], in volume: any Volume) async throws(SectorError) -> Bool
  {
    var commit: Commit = Commit()
    commit.operations = markers.map { Commit.Operation(id: $0, result: $1.result, requestDigest: $1.requestDigest) }
    commit.isForOtherCallers = true
    guard case .applied = try await volume.perform(commit, by: self.filesystem.identity) else { return false }
    return true
  }

  /// A retired cluster accepts no commit, so it needs no marker that only prevents commits there.
  private static func isRetired(_ volume: any Volume, after error: SectorError) async -> Bool {
    guard case .frozen = error else { return false }
    return (try? await volume.freezeState()) == .retired
  }

  private func openSuccessor(of operation: IdentifiedOperation) async throws(FilesystemError) -> IdentifiedOperation {
    let next: IdentifiedOperation = operation.successor
    let volume: any Volume = try await self.filesystem.volumes.volume(
      of: self.filesystem.sectors.generation, forwardsCommits: true)
    do throws(SectorError) { try await volume.register(session: next.id.session, owner: next.principal) } catch {
      throw volume.failure(error)
    }
    return next
  }

  /// Nil unless `stored` is a claim. Throws `operationReused` for the claim of another request.
  private func claimedGeneration(_ stored: StoredResult?, _ operation: IdentifiedOperation)
    async throws(FilesystemError) -> Generation?
  {
    guard let stored, let generation = stored.claimedGeneration else { return nil }
    try await self.digests.requireMatch(stored.requestDigest, operation)
    return generation
  }

  private func file(in stored: StoredResult?, _ operation: IdentifiedOperation) async throws(FilesystemError)
    -> FileID??
  {
    guard let stored else { return nil }
    // Another cluster holds a claim only if the client has used the session at that cluster's nodes, too.
    if stored.isCancellation || stored.claimedGeneration != nil { throw .sector(.operationTooOld) }
    try await self.digests.requireMatch(stored.requestDigest, operation)
    return .some(Self.decode(stored.result[...]))
  }

  /// Encodes the inode that an operation was about; empty for a removal.
  static func encode(_ file: FileID?) -> [UInt8] {
    guard let file else { return [] }
    return withUnsafeBytes(of: file.generation.rawValue.bigEndian, Array.init)
      + withUnsafeBytes(of: file.inode.rawValue.bigEndian, Array.init)
  }

  static func decode(_ bytes: ArraySlice<UInt8>) -> FileID? {
    guard bytes.count == Self.fileByteCount else { return nil }
    return FileID(
      generation: Generation(bytes.prefix(8).bigEndianNumber), inode: InodeNumber(bytes.suffix(8).bigEndianNumber))
  }
}

// The result of an applied operation has 0 or 16 bytes. A cancellation has 1, and a claim has the 8 of a generation.
extension StoredResult {
  fileprivate static let cancellation: StoredResult = StoredResult([0], requestDigest: [])

  fileprivate init(claiming generation: Generation, _ requestDigest: [UInt8]) {
    self.init(withUnsafeBytes(of: generation.rawValue.bigEndian, Array.init), requestDigest: requestDigest)
  }

  fileprivate var isCancellation: Bool { self.result == Self.cancellation.result }

  fileprivate var claimedGeneration: Generation? {
    self.result.count == 8 ? Generation(self.result[...].bigEndianNumber) : nil
  }
}

extension ArraySlice<UInt8> {
  fileprivate var bigEndianNumber: UInt64 { self.reduce(0) { $0 << 8 | UInt64($1) } }
}
