// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import SwiftProtobuf
import Testing
import Trust

/// A call for applications that changes state, with only its required fields.
struct PlainCall: Sendable, CustomTestStringConvertible {
  /// `service/method`, in full.
  let name: String
  let party: Party
  /// Why `/ann` can read the secret file afterwards; nil if no caller may read more than before.
  let opens: String?
  /// Whether the call lasts until its caller ends it, here after the first response.
  let staysOpen: Bool
  /// The reason with which the call fails, because this domain has no program to serve it.
  let ends: String?
  let request: @Sendable (PlainCallScene) async throws -> any Message

  var testDescription: String { self.name }

  init(
    _ name: String, party: Party = .directoryOwner, opens: String? = nil, staysOpen: Bool = false, ends: String? = nil,
    request: @escaping @Sendable (PlainCallScene) async throws -> any Message
  ) {
    self.name = "blocktree.v1.\(name)"
    self.party = party
    self.opens = opens
    self.staysOpen = staysOpen
    self.ends = ends
    self.request = request
  }

  static let all: [PlainCall] = PlainCall.files + PlainCall.others

  private static let files: [PlainCall] = [
    PlainCall("FilesystemService/MakeDirectory") { scene in
      Blocktree_V1_MakeDirectoryRequest.with { $0.path = scene.unused }
    },
    PlainCall("FilesystemService/MakeSymbolicLink") { scene in
      Blocktree_V1_MakeSymbolicLinkRequest.with { ($0.path, $0.target) = (scene.unused, "secret") }
    },
    PlainCall("FilesystemService/MakeLink") { scene in
      Blocktree_V1_MakeLinkRequest.with { ($0.existing, $0.path) = (scene.secret, scene.unused) }
    },
    PlainCall("FilesystemService/Write") { scene in
      Blocktree_V1_WriteRequest.with { ($0.header.path, $0.data) = (scene.secret, Data([1])) }
    },
    PlainCall("FilesystemService/Upload") { scene in
      let operation = try await scene.newOperation()
      return Blocktree_V1_UploadRequest.with {
        ($0.header.path, $0.header.operation) = (scene.secret, operation)
        ($0.data, $0.totalByteCount) = (Data([1]), 1)
      }
    },
    PlainCall("FilesystemService/CancelUpload") { scene in
      // The token names a complete file.
      let file = try await scene.visit.domain.fileID(of: scene.secret)
      let token = [file.generation, file.inode, 0, 0, 0, 0].flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
      return Blocktree_V1_CancelUploadRequest.with { ($0.path, $0.resumeToken) = (scene.secret, Data(token)) }
    },
    PlainCall("FilesystemService/Copy") { scene in
      Blocktree_V1_CopyRequest.with { ($0.source, $0.header.path) = (scene.secret, scene.shared) }
    },
    PlainCall("FilesystemService/Truncate") { scene in
      Blocktree_V1_TruncateRequest.with { $0.path = scene.secret }
    },
    PlainCall("FilesystemService/Rename") { scene in
      Blocktree_V1_RenameRequest.with { ($0.from, $0.to) = (scene.secret, scene.shared) }
    },
    PlainCall("FilesystemService/Remove") { scene in
      Blocktree_V1_RemoveRequest.with { $0.path = scene.secret }
    },
    PlainCall("FilesystemService/Transact") { scene in
      var request = Transactions.request(.write(Data([1])), at: scene.secret, in: scene.folder)
      request.steps += [
        .with { ($0.path, $0.remove) = ("shared", true) }, .with { ($0.path, $0.makeDirectory) = ("unused", true) },
      ]
      return request
    },
    PlainCall("FilesystemService/Transact") { scene in
      Transactions.request(.renameTo("shared"), at: scene.secret, in: scene.folder)
    },
    PlainCall("FilesystemService/OpenFile") { scene in
      Blocktree_V1_OpenFileRequest.with { $0.path = scene.secret }
    },
    PlainCall("FilesystemService/KeepFiles") { scene in
      let file = try await scene.openSecret()
      return Blocktree_V1_KeepFilesRequest.with { $0.openFiles = [file] }
    },
    PlainCall("FilesystemService/LockFile") { scene in
      let file = try await scene.openSecret()
      return Blocktree_V1_LockFileRequest.with { ($0.openFile, $0.kind) = (file, .shared) }
    },
    PlainCall("FilesystemService/CloseFiles") { scene in
      let file = try await scene.openSecret()
      return Blocktree_V1_CloseFilesRequest.with { $0.openFiles = [file] }
    },
    PlainCall("FilesystemService/SetAttributes") { scene in
      Blocktree_V1_SetAttributesRequest.with { $0.path = scene.secret }
    },
    PlainCall("FilesystemService/ChangeExtendedAttribute") { scene in
      Blocktree_V1_ChangeExtendedAttributeRequest.with {
        ($0.path, $0.change, $0.attribute.name) = (scene.secret, .set, "user.note")
      }
    },
    PlainCall("FilesystemService/HoldLeases") { scene in
      Leases.endingRequest(scene.folder)
    },
    PlainCall("FilesystemService/OpenSession") { _ in Blocktree_V1_FilesystemServiceOpenSessionRequest() },
    PlainCall("FilesystemService/CancelOperation") { scene in
      let operation = try await scene.newOperation()
      return Blocktree_V1_CancelOperationRequest.with { $0.cancelled = operation }
    },
    PlainCall("FilesystemService/Session") { scene in
      Blocktree_V1_FilesystemServiceSessionRequest.with { $0.operations = [.with { $0.remove.path = scene.secret }] }
    },
    PlainCall("FilesystemService/Grant", opens: "A grant lets its user read.") { scene in
      Blocktree_V1_GrantRequest.with { ($0.path, $0.principal, $0.permission) = (scene.secret, "/ann", 4) }
    },
    PlainCall("FilesystemService/Revoke") { scene in
      Blocktree_V1_RevokeRequest.with { ($0.path, $0.principal) = (scene.folder, "/ann") }
    },
    PlainCall("FilesystemService/Rekey") { scene in
      Blocktree_V1_RekeyRequest.with { $0.path = scene.secret }
    },
    PlainCall("FilesystemService/CutOff") { scene in
      // Isolation needs a key holder. With the key, the node still serves the folder.
      let domain = scene.visit.domain
      try await domain.rootOwner.grant(scene.folder, to: "\(try domain.path(of: .front))", permission: 5, withKey: true)
      return Blocktree_V1_CutOffRequest.with { ($0.path, $0.isCutOff) = (scene.folder, true) }
    },
    PlainCall("FilesystemService/ChangeShare") { scene in
      Blocktree_V1_ChangeShareRequest.with { $0.path = scene.folder }
    },
  ]

  private static let others: [PlainCall] = [
    PlainCall("LockService/HoldLock", staysOpen: true) { scene in
      Blocktree_V1_HoldLockRequest.with { $0.path = scene.secret }
    },
    PlainCall("SectorService/OpenSession") { _ in Blocktree_V1_SectorServiceOpenSessionRequest() },
    PlainCall("SectorService/AllocateInodes") { _ in Blocktree_V1_AllocateInodesRequest.with { $0.count = 1 } },
    PlainCall("SectorService/Commit") { scene in
      try await scene.commit()
    },
    PlainCall("SectorService/Session") { scene in
      let commit = try await scene.commit()
      return Blocktree_V1_SectorServiceSessionRequest.with { $0.operations = [.with { $0.commit = commit }] }
    },
    PlainCall("RelayService/Call") { scene in
      let removal = try Blocktree_V1_Payload.with {
        $0.typeName = Blocktree_V1_RemoveRequest.protoMessageName
        $0.data = try Blocktree_V1_RemoveRequest.with { $0.path = scene.secret }.serializedBytes()
      }
      return Blocktree_V1_CallRequest.with { ($0.scope, $0.service, $0.payload) = ("/", "filesystem", removal) }
    },
    PlainCall("RelayService/Send", ends: "NO_SUCH_SERVICE") { _ in
      Blocktree_V1_SendRequest.with { ($0.scope, $0.service) = ("/", "bell") }
    },
    PlainCall("RelayService/Session") { _ in Blocktree_V1_RelayServiceSessionRequest() },
    PlainCall("RelayService/Attach", staysOpen: true) { _ in
      Blocktree_V1_AttachRequest.with { $0.registration = .init() }
    },
    PlainCall("ExposureService/Expose", party: .rootOwner, staysOpen: true, ends: "NOT_EXPOSED") { _ in
      Blocktree_V1_ExposeRequest.with { ($0.service, $0.token) = ("bell", Data(count: 32)) }
    },
    PlainCall("LinkService/Connect") { scene in
      try Neighbours.offer(of: scene.visit.identity, scene.visit)
    },
    PlainCall("WebLinkService/MakeWebLink") { scene in
      // Only a visitor who has the token can read more.
      let digest = Data(Digest32(sha256: UUID().uuidString.utf8).bytes)
      return Blocktree_V1_MakeWebLinkRequest.with {
        ($0.path, $0.tokenDigest, $0.lifetimeSeconds) = (scene.secret, digest, 60)
      }
    },
    PlainCall("WebLinkService/WithdrawWebLink") { scene in
      let link = try await scene.owner.makeWebLink(to: scene.secret, lifetime: 3_600).link
      return Blocktree_V1_WithdrawWebLinkRequest.with { $0.id = link.id }
    },
  ]
}
