// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import SwiftProtobuf
internal import Trust

/// Credentials, rights and keys, and the leader's tasks.
extension FilesystemServiceHandler {
  func addCredential(_ request: Blocktree_V1_AddCredentialRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_AddCredentialResponse
  {
    if !request.rootSignature.isEmpty { return try await self.recoverOwner(request) }
    if request.renewsCaller {
      guard let person = call.credential, person.isPerson else { throw .permissionDenied }
      try await self.parts.credentials.own.storeRenewal(person)
      return Blocktree_V1_AddCredentialResponse()
    }
    let admission = try await self.parts.credentials.addCredential(
      Array(request.credential), OperationContext(call.caller, request),
      refusesFormerPath: request.refusesFormerPath, mustBeNew: request.mustBeNew)
    return .with {
      $0.joinPackage = .with { join in
        join.rootCertificate = Data(self.bootstrapInfo.rootCertificate)
        join.credential = request.credential
        join.directory = admission.credentialDirectory.message
        join.generation = admission.generation.rawValue
        join.above = self.filesystem.ancestorClusters(of: admission.credentialDirectory).map { cluster in
          .with {
            $0.generation = cluster.generation.rawValue
            $0.path = cluster.path.description
            $0.fileID = cluster.fileID.message
          }
        }
        self.addStartingProcesses(to: &join)
        if let news = self.bootstrapInfo.news?(), news != Blocktree_V1_TrustNews() { join.news = news }
        if let readcap = admission.readcap {
          join.readcaps = [
            .with {
              $0.path = readcap.directory.description
              $0.fileID = readcap.fileID.message
              $0.readcap = readcap.readcap.message
            }
          ]
        }
      }
    }
  }

  private func recoverOwner(_ request: Blocktree_V1_AddCredentialRequest)
    async throws(FilesystemError) -> Blocktree_V1_AddCredentialResponse
  {
    let recovery: OwnerRecovery = OwnerRecovery(credentials: self.parts.credentials)
    var response: Blocktree_V1_AddCredentialResponse = .init()
    if request.credential.isEmpty {
      response.rootOwner = try await recovery.owner(signature: Array(request.rootSignature)).description
    } else {
      try await recovery.recover(
        Array(request.credential), signature: Array(request.rootSignature), mustBeNew: request.mustBeNew)
    }
    self.addStartingProcesses(to: &response.joinPackage)
    return response
  }

  private func addStartingProcesses(to join: inout Blocktree_V1_JoinPackage) {
    join.startFrom = self.bootstrapInfo.startFrom().map { process in
      .with {
        $0.path = process.path.description
        $0.addresses = process.addresses
      }
    }
  }

  // MARK: Rights and keys

  func grant(_ request: Blocktree_V1_GrantRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_GrantResponse
  {
    guard request.permission <= 7 else { throw .invalid(field: "permission") }
    let info: FileInfo = try await self.applyOnce(
      OperationContext(call.caller, request), at: FileReference(TreePath(request: request.path))
    ) { asked, file async throws(FilesystemError) in
      try await self.parts.grants.grantPermission(
        file.path, to: Self.accessEntrySubject(request.principal, isGroup: request.isGroup),
        Permission(rawValue: UInt8(request.permission)), withKey: request.withKey, asked)
    }
    return .with { $0.info = info.message }
  }

  func revoke(_ request: Blocktree_V1_RevokeRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_RevokeResponse
  {
    let (info, task) = try await self.followingMovedFile(OperationContext(call.caller, request), at: request.path) {
      asked, path async throws(FilesystemError) in
      try await self.parts.grants.revoke(
        path, from: Self.accessEntrySubject(request.principal, isGroup: request.isGroup), asked)
    }
    return .with {
      $0.info = info.message
      if let task { $0.task = task.message }
    }
  }

  func rekey(_ request: Blocktree_V1_RekeyRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_RekeyResponse
  {
    let (info, task) = try await self.followingMovedFile(OperationContext(call.caller, request), at: request.path) {
      asked, path async throws(FilesystemError) in
      try await self.parts.grants.rekey(path, asked)
    }
    return .with { ($0.info, $0.task) = (info.message, task.message) }
  }

  func cutOff(_ request: Blocktree_V1_CutOffRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_CutOffResponse
  {
    // A forgotten value must not undo the isolation.
    guard request.hasIsCutOff else { throw .invalid(field: "is_cut_off") }
    let info: FileInfo = try await self.followingMovedFile(OperationContext(call.caller, request), at: request.path) {
      asked, path async throws(FilesystemError) in
      try await self.parts.grants.cutOff(path, request.isCutOff, asked)
    }
    return .with { $0.info = info.message }
  }

  func changeShare(_ request: Blocktree_V1_ChangeShareRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_ChangeShareResponse
  {
    let outcome = try await self.followingMovedFile(OperationContext(call.caller, request), at: request.path) {
      asked, path async throws(FilesystemError) in
      try await self.parts.shares.change(path, ShareChange(request), asked)
    }
    return .with {
      $0.info = outcome.info.message
      $0.keyHolders = outcome.keyHolders.map(\.description)
      if let former = outcome.former { $0.former = former.message }
    }
  }

  func listShares(_ request: Blocktree_V1_ListSharesRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_ListSharesResponse
  {
    let scope: TreePath = request.path.isEmpty ? .root : try TreePath(request: request.path)
    let last: FileID? = request.hasAfter ? try? FileID(request.after) : nil
    guard last != nil || !request.hasAfter else { throw .invalid(field: "after") }
    return try await ShareListing(core: self.filesystem, caller: call.caller).page(below: scope, after: last)
  }

  /// Makes a change whose retry needs the file, for example to start a task. It follows a file that has moved.
  private func followingMovedFile<Answer>(
    _ request: OperationContext, at text: String,
    _ body: (OperationContext, TreePath) async throws(FilesystemError) -> Answer
  ) async throws(FilesystemError) -> Answer {
    let path: TreePath = try TreePath(request: text)
    do throws(FilesystemError) { return try await body(request, path) } catch {
      guard error.dependsOnPath,
        case let file?? = try await self.filesystem.results.find(request.identifiedOperation, at: FileReference(path))
      else { throw error }
      let moved: ResolvedPath = try await self.filesystem.resolvedPath(
        of: FileReference(path, .init(file)), for: request.caller, follow: false)
      return try await body(request, moved.path)
    }
  }

  private static func accessEntrySubject(
    _ path: String, isGroup: Bool
  ) throws(FilesystemError) -> AccessEntry.Subject {
    let path = try TreePath(request: path)
    return isGroup ? .group(path) : .principal(path)
  }

  // MARK: Tasks

  func drain(_ request: Blocktree_V1_DrainRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_DrainResponse
  {
    let path: TreePath = try TreePath(request: request.path)
    let task: TaskProgress =
      request.cancel
      ? try await self.parts.drains.cancelDrain(path, for: call.caller)
      : try await self.parts.drains.beginDrain(path, for: call.caller)
    return .with { $0.task = task.message }
  }

  func listTasks(_ request: Blocktree_V1_ListTasksRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_ListTasksResponse
  {
    let path: TreePath = request.path.isEmpty ? .root : try TreePath(request: request.path)
    let tasks: [TaskProgress] = try await self.parts.tasks.tasks(at: path, for: call.caller)
    return .with { $0.tasks = tasks.map(\.message) }
  }
}
