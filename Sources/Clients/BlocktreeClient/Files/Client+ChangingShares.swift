// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf

/// Changes of shared folders. A change is durable when the method returns, and is retried safely when its answer was
/// lost. A broken rule of shares has the reason ``BlocktreeError/Reason/shareRefused``.
extension Client {
  /// Lets people work on everything in a folder, or changes their role. If the folder is not shared yet, this closes it
  /// to all other people, and makes the caller its manager.
  @discardableResult
  public func share(_ path: String, with people: [String], readOnly: Bool = false) async throws -> ShareResult {
    let people: [String] = try people.map { try self.treePath($0) }
    var request = Blocktree_V1_ChangeShareRequest()
    request.add = people.map { person in .with { ($0.person, $0.mayWrite) = (person, !readOnly) } }
    return try await self.changeShare(path, request)
  }

  /// Removes at least one person from a shared folder. The folder stays shared, even without members. The owner of the
  /// root directory can remove another manager, and then becomes the manager.
  @discardableResult
  public func unshare(_ path: String, from people: [String]) async throws -> ShareResult {
    guard !people.isEmpty else {
      throw BlocktreeError(code: .invalidArgument, reason: .invalidRequest, message: "Name a user to remove.")
    }
    var request = Blocktree_V1_ChangeShareRequest()
    request.remove = try people.map { try self.treePath($0) }
    return try await self.changeShare(path, request)
  }

  /// Makes a person the manager of a share, and the former manager a writer. Only for the owner of the root directory.
  package func share(_ path: String, managedBy person: String) async throws -> ShareResult {
    let person: String = try self.treePath(person)
    var request = Blocktree_V1_ChangeShareRequest()
    request.add = [.with { ($0.person, $0.mayWrite) = (person, true) }]
    request.asManager = true
    return try await self.changeShare(path, request)
  }

  /// Ends a share. The share around the folder then decides. Without one, owners and modes decide again, but a
  /// folder that may contain other people's files becomes an automatic share of the caller.
  @discardableResult
  public func endShare(_ path: String) async throws -> ShareResult {
    try await self.changeShare(path, .with { $0.end = true })
  }

  private func changeShare(_ path: String, _ change: Blocktree_V1_ChangeShareRequest) async throws -> ShareResult {
    let response = try await self.callWithOperationID(path) { path, id, service, options in
      var request = change
      request.path = path
      if let id { request.operation = id }
      return try await service.changeShare(request, options: options)
    }
    return ShareResult(
      info: try FileInfo(response.info), keyHolders: response.keyHolders,
      former: response.hasFormer ? FolderShare(response.former) : nil)
  }
}

extension BlocktreeError.Reason {
  /// A change of a share, a rename or a link breaks a rule of shared folders. The message names a remedy. Metadata:
  /// `cause`, and possibly `file`, `owner` or `person`.
  public static let shareRefused: BlocktreeError.Reason = BlocktreeError.Reason(rawValue: "SHARE_REFUSED")
}
