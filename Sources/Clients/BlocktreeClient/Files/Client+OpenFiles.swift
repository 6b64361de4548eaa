// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport

extension Client {
  /// Opens a file, calls `body` with it, and closes the file when `body` returns.
  ///
  /// - Parameters:
  ///   - path: symbolic links are followed.
  ///   - writes: whether the file can also be written.
  ///   - mode: creates a missing file, empty and with these mode bits.
  ///   - owner: the address of an actor, see ``HostedService/actor``. The process also closes the file when that actor
  ///     has ended, and does not need this program to renew the lease. Nil for this program itself.
  public func withOpenFile<Result>(
    _ path: String, writes: Bool = false, creating mode: UInt16? = nil, owner: String? = nil,
    _ body: (OpenFile) async throws -> Result
  ) async throws -> Result {
    try await self.with(self.openFile(path, writes: writes, creating: mode, owner: owner), body)
  }

  /// Creates an empty file, opens it for writing, calls `body` with it, and closes the file when `body` returns.
  ///
  /// - Parameters:
  ///   - path: must not exist, not even as a symbolic link.
  ///   - mode: the mode bits of the file. They apply when the file is opened again.
  ///   - owner: as for ``withOpenFile(_:writes:creating:owner:_:)``.
  /// - Throws: with the code `alreadyExists` if the path exists.
  public func withNewFile<Result>(
    _ path: String, mode: UInt16 = 0o644, owner: String? = nil, _ body: (OpenFile) async throws -> Result
  ) async throws -> Result {
    let file = try await self.openFile(path, writes: true, creating: mode, isExclusive: true, owner: owner)
    return try await self.with(file, body)
  }

  /// Opens a file until ``OpenFile/close()`` is called. Cancelling the task does not stop this: the caller gets the
  /// file, and must close it.
  ///
  /// - Parameters:
  ///   - place: symbolic links are followed, unless the file was found before and is named by its id.
  ///   - mode: creates a missing file, empty and with these mode bits; the file can then be written.
  ///   - unix: the Unix attributes of a new file.
  ///   - isExclusive: whether to fail if the file exists.
  ///   - former: the same file, open at a lost process. The new open file has the same rights, even if the file's
  ///     permissions have changed.
  package func open(
    _ place: PathAndFileID, writes: Bool, creating mode: FileMode? = nil, unix: UnixAttributes? = nil,
    isExclusive: Bool = false, reservesIDs: Bool = false, after former: OpenFile? = nil
  ) async throws -> OpenFile {
    try await Task(executorPreference: self.core.executor) {
      let file = try await self.openFile(
        place.description, at: place, writes: writes, creating: mode?.rawValue, unix: unix,
        isExclusive: isExclusive, reservesIDs: reservesIDs, after: former, owner: nil)
      self.core.shared.leaseRenewer.add(file)
      return file
    }.value
  }

  /// Opens a file again after its process was lost, with the same rights. Cancelling the task stops this: if a process
  /// has opened the file meanwhile, it closes the file when the lease ends.
  func reopen(_ place: PathAndFileID, writes: Bool, after former: OpenFile) async throws -> OpenFile {
    let file = try await self.openFile(
      place.description, at: place, writes: writes, creating: nil, after: former, owner: nil)
    self.core.shared.leaseRenewer.add(file)
    return file
  }

  private func with<Result>(_ file: OpenFile, _ body: (OpenFile) async throws -> Result) async throws -> Result {
    self.core.shared.leaseRenewer.add(file)
    do {
      let result = try await body(file)
      await self.close(file)
      return result
    } catch {
      await self.close(file)
      throw error
    }
  }

  /// Closes the file even if the task is cancelled: other clients may be waiting for its locks.
  private func close(_ file: OpenFile) async {
    await Task(executorPreference: self.core.executor) { await file.close() }.value
  }

  private func openFile(
    _ path: String, at place: PathAndFileID? = nil, writes: Bool, creating mode: UInt16?, unix: UnixAttributes? = nil,
    isExclusive: Bool = false, reservesIDs: Bool = false, after former: OpenFile? = nil, owner: String?
  ) async throws -> OpenFile {
    var named = Blocktree_V1_OpenFileRequest()
    named.path = try self.treePath(path)
    if let place { named.setFileReference(place) }
    if let former { named.proof = former.accessProof }
    let asked = named
    return try await self.core.performRouted(asked.routingPath, timeout: self.timeout, isMutation: mode != nil) {
      attempt in
      var request = asked
      if attempt.hasFollowedSymbolicLinks { request.updatePath(to: attempt.resolvedPath) }
      request.writes = writes || mode != nil
      request.owner = owner ?? ""
      guard let mode else {
        let (asked, cluster) = (request, attempt.cluster)
        return try await attempt.call { try await self.open(asked, over: $0, of: cluster, $1) }
      }
      request.creates = true
      request.mode = UInt32(mode)
      if mode == 0 { request.exactMode = 0 }
      request.exclusive = isExclusive
      request.reservesIds = reservesIDs
      if let origin = self.origin { request.origin = origin.message }
      if let unix { request.unix = unix.message }
      let (creation, cluster) = (request, attempt.cluster)
      return try await attempt.callWithOperationID(isRepeatable: { $0 != nil || !isExclusive }) {
        id, connection, options in
        var numbered = creation
        if let id { numbered.operation = id }
        return try await self.open(numbered, over: connection, of: cluster, options)
      }
    }
  }

  private func open(
    _ request: Blocktree_V1_OpenFileRequest, over connection: NodeConnection, of cluster: ClusterCaller,
    _ options: CallOptions
  ) async throws -> OpenFile {
    let asked = ContinuousClock.now
    // If the process may not be the leader, send a separate call, because a stream to it might not be used again.
    let outcome = try await self.core.shared.fileOperationStreams.perform(
      request, over: connection, options, usesSeparateCall: !cluster.hasCurrentProcessServed)
    guard case .opened(let response) = outcome else { throw BlocktreeError.malformedAnswer("result") }
    return try OpenFile(response, askedAt: asked, over: connection, of: cluster, self)
  }
}
