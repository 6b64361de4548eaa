// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Discovery
internal import Filesystem
internal import GRPCCore
internal import Relay
internal import Sectors
internal import Trust

extension BuiltInMessageServices {
  /// The calls of the node's own services that programs can make through messages. Each has one request and one answer.
  init(_ filesystem: FilesystemServiceHandler?, _ sectors: SectorServiceHandler?, _ discovery: DiscoveryServiceHandler)
  {
    self.init()
    if let filesystem { self.add(filesystem) }
    if let sectors { self.add(sectors) }
    self.add(discovery)
  }

  private mutating func add(_ files: FilesystemServiceHandler) {
    self.add(.filesystem) { (request: Blocktree_V1_StatRequest, context) in
      try await files.stat(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_ListRequest, context) in
      try await files.list(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_MakeDirectoryRequest, context) in
      try await files.makeDirectory(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_MakeSymbolicLinkRequest, context) in
      try await files.makeSymbolicLink(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_ReadSymbolicLinkRequest, context) in
      try await files.readSymbolicLink(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_MakeLinkRequest, context) in
      try await files.makeLink(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_TruncateRequest, context) in
      try await files.truncate(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_RenameRequest, context) in
      try await files.rename(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_RemoveRequest, context) in
      try await files.remove(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_SetAttributesRequest, context) in
      try await files.setAttributes(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_StatFilesystemRequest, context) in
      try await files.statFilesystem(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_GrantRequest, context) in
      try await files.grant(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_RevokeRequest, context) in
      try await files.revoke(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_RekeyRequest, context) in
      try await files.rekey(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_ChangeShareRequest, context) in
      try await files.changeShare(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_CutOffRequest, context) in
      try await files.cutOff(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_DrainRequest, context) in
      try await files.drain(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_ListTasksRequest, context) in
      try await files.listTasks(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_ListSharesRequest, context) in
      try await files.listShares(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_AddCredentialRequest, context) in
      try await files.addCredential(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_OpenFileRequest, context) in
      try await files.openFile(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_KeepFilesRequest, context) in
      try await files.keepFiles(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_LockFileRequest, context) in
      try await files.lockFile(request: request, context: context)
    }
    self.add(.filesystem) { (request: Blocktree_V1_CloseFilesRequest, context) in
      try await files.closeFiles(request: request, context: context)
    }
  }

  private mutating func add(_ sectors: SectorServiceHandler) {
    self.add(.sector) { (request: Blocktree_V1_ReadRecordsRequest, context) in
      try await sectors.readRecords(request: request, context: context)
    }
    self.add(.sector) { (request: Blocktree_V1_ReadCertificatesRequest, context) in
      try await sectors.readCertificates(request: request, context: context)
    }
    self.add(.sector) { (request: Blocktree_V1_AllocateInodesRequest, context) in
      try await sectors.allocateInodes(request: request, context: context)
    }
    self.add(.sector) { (request: Blocktree_V1_CommitRequest, context) in
      try await sectors.commit(request: request, context: context)
    }
    self.add(.sector) { (request: Blocktree_V1_FindOperationRequest, context) in
      try await sectors.findOperation(request: request, context: context)
    }
    self.add(.sector) { (request: Blocktree_V1_FindCredentialsRequest, context) in
      try await sectors.findCredentials(request: request, context: context)
    }
    self.add(.sector) { (request: Blocktree_V1_SectorServiceStatusRequest, context) in
      try await sectors.status(request: request, context: context)
    }
  }

  private mutating func add(_ discovery: DiscoveryServiceHandler) {
    self.add(.discovery) { (request: Blocktree_V1_FindRequest, context) in
      try await discovery.find(request: request, context: context)
    }
    self.add(.discovery) { (request: Blocktree_V1_ReadCredentialRequest, context) in
      try await discovery.readCredential(request: request, context: context)
    }
    self.add(.discovery) { (request: Blocktree_V1_ListRoutesRequest, context) in
      try await discovery.listRoutes(request: request, context: context)
    }
  }
}
