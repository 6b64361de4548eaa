// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FoundationEssentials
internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore
internal import Trees

/// Answers the requests of the page's uploads. The module's page lists them.
struct UploadSite: Sendable {
  private struct Progress: Encodable {
    let isStored: Bool
    let offset: UInt64
    /// The checkpoint, which the browser keeps for the case that this server restarts.
    let token: Data
    let tokenOffset: UInt64

    /// - Throws: the error of the write.
    init(_ session: UploadSession) throws {
      let checkpoint: UploadResumption.Checkpoint = session.resumption.checkpoint
      self.isStored = try session.outcome?.get() != nil
      (self.offset, self.token, self.tokenOffset) = (session.position, Data(checkpoint.token), checkpoint.position)
    }
  }

  static let prefix: String = "/upload"
  private static let encodedTokenByteCountMax: Int = 12 << 10
  /// A file up to this size is collected in memory, and written with one message.
  private static let smallFileByteCountMax: UInt64 = 64 << 10

  let site: WebSite
  let path: WebPath
  let request: RequestHead

  func answer(_ content: RequestContent) async -> Response {
    do {
      let json: Data = try JSONEncoder().encode(try await self.perform(content))
      return Response(
        status: .ok, headers: [.contentType: "application/json"], body: .init(byteBuffer: ByteBuffer(bytes: json)))
    } catch {
      let sentence: String =
        (error as? UploadFailure)?.sentence
        ?? self.site.audience.sentence(for: error, about: self.path.text, isNew: true)
      var response: Response = .plain(UploadFailure.status(of: error), sentence)
      TrashLink(after: [error])?.add(to: &response)
      return response
    }
  }

  private func perform(_ content: RequestContent) async throws -> any Encodable {
    let existing: ExistingFiles = ExistingFiles(site: self.site)
    switch (self.request.method, self.request.query["offset"].flatMap { UInt64($0) }) {
    case ("POST", nil) where self.request.query.contains("total"):
      try await UploadTotal(site: self.site, directory: self.path).requireSpace(content)
      return ["mayFit": true]
    case ("POST", nil): return try await existing.describe(content)
    case ("PUT", nil) where self.path.meansDirectory: return ["isNew": try await self.makeDirectory()]
    case ("GET", let offset?): return ["sha256": try await existing.digest(of: self.path, from: offset, self.request)]
    case ("PUT", let offset?): return try await self.append(content, at: offset)
    case ("POST", let offset?): return try self.resume(from: await self.checkpoint(content, at: offset))
    case ("DELETE", let offset?): return ["isStored": try await self.cancel(at: self.checkpoint(content, at: offset))]
    default: throw UploadFailure.malformed
    }
  }

  /// - Returns: false if the directory exists already.
  private func makeDirectory() async throws -> Bool {
    do { return try await self.site.changes.makeDirectory(self.path).isNew } catch {
      guard try await ExistingFiles(site: self.site).info(of: self.path)?.type == .directory else { throw error }
      return false
    }
  }

  private func append(_ content: RequestContent, at offset: UInt64) async throws -> Progress {
    guard let session = try offset == 0 ? self.open(from: .start) : self.site.uploads[self.target()] else {
      throw UploadFailure.interrupted
    }
    do {
      let turn: UploadSession.Turn = try session.takeTurn(at: offset)
      try await content.forEach { try await session.append($0.readableBytesView, in: turn) }
      try await session.finish(turn)
    } catch UploadFailure.outOfTurn {
      // The answer tells the browser where to continue.
    }
    return try Progress(session)
  }

  private func resume(from checkpoint: UploadResumption.Checkpoint) throws -> Progress {
    let session: UploadSession = try self.open(from: checkpoint)
    session.endTurn()
    return try Progress(session)
  }

  /// - Returns: whether the file was stored before the upload could be cancelled.
  private func cancel(at checkpoint: UploadResumption.Checkpoint) async throws -> Bool {
    let session: UploadSession = try await self.site.uploads.cancel(self.target(), at: checkpoint)
    if case .success = session.outcome { return true }
    let token: [UInt8] = session.resumption.checkpoint.token
    if !token.isEmpty {
      try await self.site.client.cancelUpload(to: self.site.names.stored(self.path).text, token: token)
    }
    return false
  }

  private func open(from checkpoint: UploadResumption.Checkpoint) throws -> UploadSession {
    let (target, changes): (UploadTarget, FileChanges) = (try self.target(), self.site.changes)
    return try self.site.uploads.open(target, from: checkpoint) {
      guard let slot = self.site.transferLimiter.reserveSlot() else { throw UploadFailure.tooManyTransfers }
      return { session in
        defer { withExtendedLifetime(slot) {} }
        let plan: PlannedWrite = try await changes.planWrite(to: target.path, .replace, if: target.condition)
        if target.byteCount <= Self.smallFileByteCountMax, session.resumption.checkpoint == .start {
          var content: [UInt8] = []
          while let bytes = try await session.next() { content += bytes }
          return try await changes.write(plan, modified: target.modified, content)
        }
        _ = try await changes.write(
          plan, modified: target.modified, byteCount: target.byteCount, resumption: session.resumption
        ) { file in
          while let bytes = try await session.next() { try await file.write(bytes) }
        }
      }
    }
  }

  private func target() throws -> UploadTarget {
    guard let target = UploadTarget(self.path, self.request) else { throw UploadFailure.malformed }
    return target
  }

  private func checkpoint(_ content: RequestContent, at offset: UInt64) async throws -> UploadResumption.Checkpoint {
    guard let token = Data(base64Encoded: Data(try await content.bytes(limit: Self.encodedTokenByteCountMax))),
      offset <= (token.isEmpty ? 0 : try self.target().byteCount)
    else { throw UploadFailure.malformed }
    return UploadResumption.Checkpoint(token: Array(token), position: offset)
  }
}

/// Asks the node whether uploads can fit a quota together, before the first of them displaces the trash.
struct UploadTotal: Sendable {
  private static let listByteCountMax: Int = 4 << 20
  private static let depthMax: Int = 256

  let site: WebSite
  let directory: WebPath

  /// - Parameter content: a JSON object with the size for each encoded path. All paths must be below the directory.
  func requireSpace(_ content: RequestContent) async throws {
    guard let slot = self.site.transferLimiter.reserveSlot() else { throw UploadFailure.tooManyTransfers }
    defer { withExtendedLifetime(slot) {} }
    let json: Data = Data(try await content.bytes(limit: Self.listByteCountMax))
    guard let sizes = try? JSONDecoder().decode([String: UInt64].self, from: json) else {
      throw UploadFailure.malformed
    }
    let files: [PlannedCopy.ListedFile] = try sizes.map { encoded, size in
      guard let path = WebPath(encoded: encoded), path.isAtOrBelow(self.directory), path.names.count <= Self.depthMax
      else { throw UploadFailure.malformed }
      return (Array(path.names.dropFirst(self.directory.names.count)), size)
    }
    let plan: PlannedCopy? = await PlannedCopy(at: [RemotePath(text: self.directory.text)], self.site.client)
    do { try await plan?.requireSpace(for: files) } catch { throw PathFailure.cause(of: error) }
  }
}
