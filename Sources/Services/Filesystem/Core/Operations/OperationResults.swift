// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// A principal's operation that has an id.
struct IdentifiedOperation: Sendable {
  let id: OperationID
  let principal: TreePath
  /// Nil while the data of an upload is still arriving.
  let request: RequestFingerprint?
  var forgottenFiles: ForgottenFiles?
}

/// The results that sessions store, by which the service recognizes a retry.
struct OperationResults: Sendable {
  let filesystem: Filesystem

  static let fileByteCount: Int = 16
  /// The stored result of a cancelled operation. All other results have 0 or 16 bytes.
  private static let cancelled: [UInt8] = [0]

  /// The inode that an operation was about, if the operation was already applied.
  ///
  /// - Parameter generation: the generation that the operation changes.
  /// - Returns: nil when the operation was not applied; a nil inode when it was a removal.
  /// - Throws: `operationReused` when another request was applied with this id.
  func find(_ operation: IdentifiedOperation?, in generation: Generation) async throws(FilesystemError) -> FileID?? {
    guard let operation else { return nil }
    var bytes: [UInt8]?
    let own: any Volume = try await self.filesystem.volumes.volume(of: self.filesystem.sectors.generation)
    do { bytes = try await own.result(of: operation.id, by: operation.principal) } catch { throw own.failure(error) }
    if bytes == nil, generation != own.generation {
      // Sessions are opened at this process's own cluster. Another cluster knows a session only after completing an
      // operation of it. If it has forgotten the session since, it refuses to register it again, so the operation is
      // not applied twice.
      let volume: any Volume = try await self.filesystem.volumes.volume(of: generation)
      do { bytes = try await volume.result(of: operation.id, by: operation.principal) } catch {
        if error != .sessionUnknown { throw volume.failure(error) }
      }
    }
    guard let stored = bytes.map(StoredResult.init(bytes:)) else { return nil }
    if stored.result == Self.cancelled { throw .sector(.operationTooOld) }
    try await RequestDigests(filesystem: self.filesystem).requireMatch(stored.requestDigest, operation)
    return .some(Self.decode(stored.result[...]))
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
    do throws(FilesystemError) {
      return try await self.find(operation, in: isDirect ? home.fileID.generation : self.filesystem.sectors.generation)
    } catch {
      guard case .sector(.operationReused) = error, let principal = operation?.principal else { throw error }
      // An earlier attempt may have been applied with the path from a redirect. This one must follow the redirect too.
      for path in [name, other].compactMap(\.self) {
        do throws(FilesystemError) {
          _ = try await self.filesystem.resolvedPath(of: path, for: .principal(principal), follow: follow)
        } catch {
          if case .redirected = error { throw error }
        }
      }
      throw error
    }
  }

  /// Stores a result for an operation that has none. A session keeps one result for each operation, so no attempt that
  /// is still under way can commit afterwards, at any process.
  ///
  /// - Returns: whether the operation was applied before it could be cancelled.
  func cancel(_ operation: OperationID, of principal: TreePath) async throws(FilesystemError) -> Bool {
    let volume: any Volume = try await self.filesystem.volumes.volume(
      of: self.filesystem.sectors.generation, forwardsCommits: true)
    var commit = Commit()
    commit.operations = [.init(id: operation, result: Self.cancelled)]
    commit.isForOtherCallers = true
    return try await Retry.whileNil { () async throws(FilesystemError) -> Bool? in
      do throws(SectorError) {
        // This also checks that the session belongs to the principal.
        if let result = try await volume.result(of: operation, by: principal) { return result != Self.cancelled }
        // If another commit has completed the operation meanwhile, read its result.
        guard case .applied = try await volume.perform(commit, by: self.filesystem.identity) else { return nil }
        return false
      } catch {
        throw volume.failure(error)
      }
    }
  }

  /// Stores a result in this process's own cluster, unless the operation has one there.
  func store(_ operation: IdentifiedOperation, about file: FileID) async throws(FilesystemError) {
    let digest: [UInt8] = try await RequestDigests(filesystem: self.filesystem).digest(of: operation, changing: [file])
    let volume: any Volume = try await self.filesystem.volumes.volume(
      of: self.filesystem.sectors.generation, forwardsCommits: true)
    var commit: Commit = Commit()
    commit.operations = [.init(id: operation.id, result: Self.encode(file), requestDigest: digest)]
    commit.isForOtherCallers = true
    do throws(SectorError) { _ = try await volume.perform(commit, by: self.filesystem.identity) } catch {
      throw volume.failure(error)
    }
  }

  /// Encodes the inode that an operation was about; empty for a removal.
  static func encode(_ file: FileID?) -> [UInt8] {
    guard let file else { return [] }
    return withUnsafeBytes(of: file.generation.rawValue.bigEndian, Array.init)
      + withUnsafeBytes(of: file.inode.rawValue.bigEndian, Array.init)
  }

  static func decode(_ bytes: ArraySlice<UInt8>) -> FileID? {
    guard bytes.count == Self.fileByteCount else { return nil }
    func number(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
    return FileID(generation: Generation(number(bytes.prefix(8))), inode: InodeNumber(number(bytes.suffix(8))))
  }
}
