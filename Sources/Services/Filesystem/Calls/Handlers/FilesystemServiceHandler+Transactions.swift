// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import SwiftProtobuf
internal import Trust

/// Operations on several files at once.
extension FilesystemServiceHandler {
  func readFiles(_ request: Blocktree_V1_ReadFilesRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_ReadFilesResponse
  {
    // Only the leader can hold back the writers of our client libraries. Plain gRPC clients may call any member.
    if self.runner.sendsToLeader(call) { try await self.filesystem.role.refuseIfFollowing() }
    let paths: [RelativePath] = try Self.elements(
      request.paths, "paths", limit: Snapshots.fileCountMax, as: RequestElement.path, RelativePath.init(request:))
    let snapshot: Snapshots.Snapshot = try await Snapshots(core: self.filesystem).read(
      paths, in: TreePath(request: request.directory),
      turns: ReadTurns(in: self.filesystem, for: call.caller, call.abandonment), for: call.caller)
    var response: Blocktree_V1_ReadFilesResponse = .with {
      $0.directoryToken = snapshot.directoryToken?.description ?? ""
    }
    var (byteCount, limit): (Int, Int) = (0, Snapshots.descriptionByteCountMax)
    for (index, file) in snapshot.files.enumerated() {
      let path: String = paths.isEmpty ? file.name?.description ?? "" : request.paths[index]
      byteCount += path.utf8.count + (file.info?.messageByteCount ?? 0)
      response.files.append(
        .with {
          ($0.path, $0.data) = (path, Data(file.data))
          if let info = file.info { $0.info = info.message }
        })
    }
    guard byteCount <= limit else { throw .tooLarge("descriptions", limit: limit, found: byteCount) }
    self.parts.noteSent(plain: snapshot.files.reduce(0) { $0 + $1.data.count })
    return response
  }

  func transact(_ request: Blocktree_V1_TransactRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_TransactResponse
  {
    let transaction: Transaction = try Transaction(
      in: TreePath(request: request.directory),
      checks: Self.elements(
        request.checks, "checks", limit: Transaction.checkCountMax, as: RequestElement.check, Transaction.Check.init),
      steps: Self.elements(
        request.steps, "steps", limit: Transaction.stepCountMax, as: RequestElement.step, Transaction.Step.init))
    var asked: OperationContext = try OperationContext(call.caller, request, droppable: call.droppable)
    asked.replacementTrashPolicy = request.permanent ? .nothing : .filesAndEmptyDirectories
    (asked.isTransaction, asked.deletesVersions, asked.prefersTrash) = (true, request.permanent, !request.permanent)
    let tokens: [ContentToken?] = try await self.parts.transactions.perform(transaction, asked)
    return .with { $0.contentTokens = tokens.map { $0?.description ?? "" } }
  }

  /// Converts a repeated field, and names the element that is refused.
  private static func elements<Message, Value>(
    _ messages: [Message], _ field: String, limit: Int, as element: (Int) -> RequestElement,
    _ convert: (Message) throws(FilesystemError) -> Value
  ) throws(FilesystemError) -> [Value] {
    guard messages.count <= limit else { throw .tooLarge(field, limit: limit, found: messages.count) }
    return try messages.enumerated().map { index, message throws(FilesystemError) in
      do throws(FilesystemError) { return try convert(message) } catch { throw error.about(element(index)) }
    }
  }
}

extension Transaction.Check {
  fileprivate init(_ message: Blocktree_V1_Check) throws(FilesystemError) {
    let condition: Condition
    switch message.condition {
    // Elsewhere, an empty token means no condition.
    case .contentToken("")?: throw .invalid(field: "content_token")
    case .contentToken(let token)?: condition = .unchanged(try ExpectedFile.any.requiring(token: token))
    case .exists(let exists)?: condition = .exists(exists)
    case .lockToken(let token)?: condition = .locked(token: token)
    case nil: throw .invalid(field: "condition")
    }
    self.init(path: try RelativePath(request: message.path), condition: condition)
  }
}

extension Transaction.Step {
  fileprivate init(_ message: Blocktree_V1_Step) throws(FilesystemError) {
    func mode(default bits: UInt32) throws(FilesystemError) -> Mode {
      try Mode(request: message.mode, exact: nil, default: message.hasMode ? 0 : bits)
    }
    let change: Change
    switch message.change {
    case .write(let data)?: change = .write(Array(data), try mode(default: 0o644))
    case .makeDirectory(true)?: change = .makeDirectory(try mode(default: 0o755))
    case .remove? where message.hasMode, .renameTo? where message.hasMode: throw .invalid(field: "mode")
    case .remove(true)?: change = .remove
    case .renameTo(let target)?: change = .rename(to: try RelativePath(request: target))
    case .remove(false)?, .makeDirectory(false)?, nil: throw .invalid(field: "change")
    }
    self.init(path: try RelativePath(request: message.path), change: change)
  }
}
