// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
private import Synchronization

/// A call of the schema, with JSON for requests and responses.
package struct RPCMethod: Sendable {
  typealias Next = @Sendable () async throws -> String?
  typealias Answered = @Sendable (String) async throws -> Void

  /// The full name, `service/method`.
  package let fullName: String
  /// The full names of the message types.
  package let requestType: String
  package let responseType: String
  package let takesStream: Bool
  package let answersStream: Bool
  let call: @Sendable (Client, @escaping Next, @escaping Answered) async throws -> Void

  init<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
    _ method: MethodDescriptor, _: Request.Type, _: Response.Type
  ) {
    self.fullName = method.fullyQualifiedMethod
    self.requestType = Request.protoMessageName
    self.responseType = Response.protoMessageName
    self.takesStream = method.type == .clientStreaming || method.type == .bidirectionalStreaming
    self.answersStream = method.type == .serverStreaming || method.type == .bidirectionalStreaming
    self.call = { client, next, answered in
      let count = Atomic<Int>(0)
      try await client.call(
        method, Request.self, Response.self,
        next: {
          guard let text = try await next() else { return nil }
          return try JSONRequest<Request>.decode(text, number: count.add(1, ordering: .relaxed).newValue)
        },
        answered: { try await answered($0.jsonString()) })
    }
  }
}

/// All calls of the schema, and the standard gRPC calls of every node.
package enum RPCTable {
  package static func method(_ name: String) -> RPCMethod? {
    // Accept a leading slash, as in URLs.
    let name = name.hasPrefix("/") ? String(name.dropFirst()) : name
    return self.methods.first { $0.fullName == name }
  }

  package static let methods: [RPCMethod] =
    filesystem + sectors + discovery + messaging + links + administration + betweenMembers + standardGRPC

  private typealias Files = Blocktree_V1_FilesystemService.Method
  private typealias Sectors = Blocktree_V1_SectorService.Method
  private typealias Discovery = Blocktree_V1_DiscoveryService.Method
  private typealias Relay = Blocktree_V1_RelayService.Method
  private typealias Exposure = Blocktree_V1_ExposureService.Method
  private typealias Links = Blocktree_V1_LinkService.Method
  private typealias WebLinks = Blocktree_V1_WebLinkService.Method
  private typealias Cluster = Blocktree_V1_ClusterService.Method
  private typealias Members = Blocktree_V1_MemberService.Method
  private typealias Snapshots = Blocktree_V1_SnapshotService.Method
  private typealias Repairs = Blocktree_V1_RepairService.Method
  private typealias Backups = Blocktree_V1_BackupService.Method
  private typealias Invitations = Blocktree_V1_InvitationService.Method
  private typealias Health = Grpc_Health_V1_Health.Method
  private typealias Reflection = Grpc_Reflection_V1_ServerReflection.Method
  private typealias AlphaReflection = Grpc_Reflection_V1alpha_ServerReflection.Method

  private static let filesystem: [RPCMethod] = [
    RPCMethod(Files.Stat.descriptor, Files.Stat.Input.self, Files.Stat.Output.self),
    RPCMethod(Files.List.descriptor, Files.List.Input.self, Files.List.Output.self),
    RPCMethod(Files.MakeDirectory.descriptor, Files.MakeDirectory.Input.self, Files.MakeDirectory.Output.self),
    RPCMethod(Files.MakeSymbolicLink.descriptor, Files.MakeSymbolicLink.Input.self, Files.MakeSymbolicLink.Output.self),
    RPCMethod(Files.ReadSymbolicLink.descriptor, Files.ReadSymbolicLink.Input.self, Files.ReadSymbolicLink.Output.self),
    RPCMethod(Files.MakeLink.descriptor, Files.MakeLink.Input.self, Files.MakeLink.Output.self),
    RPCMethod(Files.Read.descriptor, Files.Read.Input.self, Files.Read.Output.self),
    RPCMethod(Files.Write.descriptor, Files.Write.Input.self, Files.Write.Output.self),
    RPCMethod(Files.Upload.descriptor, Files.Upload.Input.self, Files.Upload.Output.self),
    RPCMethod(Files.CancelUpload.descriptor, Files.CancelUpload.Input.self, Files.CancelUpload.Output.self),
    RPCMethod(Files.Truncate.descriptor, Files.Truncate.Input.self, Files.Truncate.Output.self),
    RPCMethod(Files.Rename.descriptor, Files.Rename.Input.self, Files.Rename.Output.self),
    RPCMethod(Files.Remove.descriptor, Files.Remove.Input.self, Files.Remove.Output.self),
    RPCMethod(Files.SetAttributes.descriptor, Files.SetAttributes.Input.self, Files.SetAttributes.Output.self),
    RPCMethod(
      Files.ReadExtendedAttributes.descriptor, Files.ReadExtendedAttributes.Input.self,
      Files.ReadExtendedAttributes.Output.self),
    RPCMethod(
      Files.ChangeExtendedAttribute.descriptor, Files.ChangeExtendedAttribute.Input.self,
      Files.ChangeExtendedAttribute.Output.self),
    RPCMethod(Files.StatFilesystem.descriptor, Files.StatFilesystem.Input.self, Files.StatFilesystem.Output.self),
    RPCMethod(Files.Watch.descriptor, Files.Watch.Input.self, Files.Watch.Output.self),
    RPCMethod(Files.HoldLeases.descriptor, Files.HoldLeases.Input.self, Files.HoldLeases.Output.self),
    RPCMethod(Files.OpenSession.descriptor, Files.OpenSession.Input.self, Files.OpenSession.Output.self),
    RPCMethod(Files.CancelOperation.descriptor, Files.CancelOperation.Input.self, Files.CancelOperation.Output.self),
    RPCMethod(Files.Session.descriptor, Files.Session.Input.self, Files.Session.Output.self),
    RPCMethod(Files.OpenFile.descriptor, Files.OpenFile.Input.self, Files.OpenFile.Output.self),
    RPCMethod(Files.KeepFiles.descriptor, Files.KeepFiles.Input.self, Files.KeepFiles.Output.self),
    RPCMethod(Files.LockFile.descriptor, Files.LockFile.Input.self, Files.LockFile.Output.self),
    RPCMethod(Files.FindFileLock.descriptor, Files.FindFileLock.Input.self, Files.FindFileLock.Output.self),
    RPCMethod(Files.CloseFiles.descriptor, Files.CloseFiles.Input.self, Files.CloseFiles.Output.self),
    RPCMethod(Files.Grant.descriptor, Files.Grant.Input.self, Files.Grant.Output.self),
    RPCMethod(Files.Revoke.descriptor, Files.Revoke.Input.self, Files.Revoke.Output.self),
    RPCMethod(Files.Rekey.descriptor, Files.Rekey.Input.self, Files.Rekey.Output.self),
    RPCMethod(Files.ChangeShare.descriptor, Files.ChangeShare.Input.self, Files.ChangeShare.Output.self),
    RPCMethod(Files.CutOff.descriptor, Files.CutOff.Input.self, Files.CutOff.Output.self),
    RPCMethod(Files.Drain.descriptor, Files.Drain.Input.self, Files.Drain.Output.self),
    RPCMethod(Files.ListTasks.descriptor, Files.ListTasks.Input.self, Files.ListTasks.Output.self),
    RPCMethod(WebLinks.MakeWebLink.descriptor, WebLinks.MakeWebLink.Input.self, WebLinks.MakeWebLink.Output.self),
    RPCMethod(WebLinks.ListWebLinks.descriptor, WebLinks.ListWebLinks.Input.self, WebLinks.ListWebLinks.Output.self),
    RPCMethod(
      WebLinks.WithdrawWebLink.descriptor, WebLinks.WithdrawWebLink.Input.self, WebLinks.WithdrawWebLink.Output.self),
    RPCMethod(WebLinks.OpenWebLink.descriptor, WebLinks.OpenWebLink.Input.self, WebLinks.OpenWebLink.Output.self),
    RPCMethod(Files.ListShares.descriptor, Files.ListShares.Input.self, Files.ListShares.Output.self),
    RPCMethod(Files.AddCredential.descriptor, Files.AddCredential.Input.self, Files.AddCredential.Output.self),
  ]

  private static let sectors: [RPCMethod] = [
    RPCMethod(Sectors.ReadRecords.descriptor, Sectors.ReadRecords.Input.self, Sectors.ReadRecords.Output.self),
    RPCMethod(Sectors.ReadSectors.descriptor, Sectors.ReadSectors.Input.self, Sectors.ReadSectors.Output.self),
    RPCMethod(
      Sectors.ReadCertificates.descriptor, Sectors.ReadCertificates.Input.self, Sectors.ReadCertificates.Output.self),
    RPCMethod(Sectors.OpenSession.descriptor, Sectors.OpenSession.Input.self, Sectors.OpenSession.Output.self),
    RPCMethod(Sectors.AllocateInodes.descriptor, Sectors.AllocateInodes.Input.self, Sectors.AllocateInodes.Output.self),
    RPCMethod(Sectors.Commit.descriptor, Sectors.Commit.Input.self, Sectors.Commit.Output.self),
    RPCMethod(Sectors.Session.descriptor, Sectors.Session.Input.self, Sectors.Session.Output.self),
    RPCMethod(Sectors.FindOperation.descriptor, Sectors.FindOperation.Input.self, Sectors.FindOperation.Output.self),
    RPCMethod(
      Sectors.AllocateGeneration.descriptor, Sectors.AllocateGeneration.Input.self,
      Sectors.AllocateGeneration.Output.self),
    RPCMethod(
      Sectors.FindCredentials.descriptor, Sectors.FindCredentials.Input.self, Sectors.FindCredentials.Output.self),
    RPCMethod(Sectors.ChangeLock.descriptor, Sectors.ChangeLock.Input.self, Sectors.ChangeLock.Output.self),
    RPCMethod(Sectors.FindLock.descriptor, Sectors.FindLock.Input.self, Sectors.FindLock.Output.self),
    RPCMethod(Sectors.KeepLocks.descriptor, Sectors.KeepLocks.Input.self, Sectors.KeepLocks.Output.self),
    RPCMethod(Sectors.SetFreeze.descriptor, Sectors.SetFreeze.Input.self, Sectors.SetFreeze.Output.self),
    RPCMethod(Sectors.SetTask.descriptor, Sectors.SetTask.Input.self, Sectors.SetTask.Output.self),
    RPCMethod(Sectors.PrepareSharing.descriptor, Sectors.PrepareSharing.Input.self, Sectors.PrepareSharing.Output.self),
    RPCMethod(Sectors.FindShares.descriptor, Sectors.FindShares.Input.self, Sectors.FindShares.Output.self),
    RPCMethod(Sectors.Status.descriptor, Sectors.Status.Input.self, Sectors.Status.Output.self),
  ]

  private static let discovery: [RPCMethod] = [
    RPCMethod(Discovery.Find.descriptor, Discovery.Find.Input.self, Discovery.Find.Output.self),
    RPCMethod(
      Discovery.ReadCredential.descriptor, Discovery.ReadCredential.Input.self, Discovery.ReadCredential.Output.self),
    RPCMethod(Discovery.ListRoutes.descriptor, Discovery.ListRoutes.Input.self, Discovery.ListRoutes.Output.self),
  ]

  private static let messaging: [RPCMethod] = [
    RPCMethod(Relay.Call.descriptor, Relay.Call.Input.self, Relay.Call.Output.self),
    RPCMethod(Relay.Send.descriptor, Relay.Send.Input.self, Relay.Send.Output.self),
    RPCMethod(Relay.Session.descriptor, Relay.Session.Input.self, Relay.Session.Output.self),
    RPCMethod(Relay.WatchActors.descriptor, Relay.WatchActors.Input.self, Relay.WatchActors.Output.self),
    RPCMethod(Relay.Attach.descriptor, Relay.Attach.Input.self, Relay.Attach.Output.self),
    RPCMethod(Relay.ListHosts.descriptor, Relay.ListHosts.Input.self, Relay.ListHosts.Output.self),
    RPCMethod(Relay.Forward.descriptor, Relay.Forward.Input.self, Relay.Forward.Output.self),
    RPCMethod(Exposure.Expose.descriptor, Exposure.Expose.Input.self, Exposure.Expose.Output.self),
    RPCMethod(Exposure.CheckExposed.descriptor, Exposure.CheckExposed.Input.self, Exposure.CheckExposed.Output.self),
  ]

  private static let links: [RPCMethod] = [
    RPCMethod(Links.Connect.descriptor, Links.Connect.Input.self, Links.Connect.Output.self),
    RPCMethod(Links.ListLinks.descriptor, Links.ListLinks.Input.self, Links.ListLinks.Output.self),
  ]

  private static let administration: [RPCMethod] = [
    RPCMethod(Cluster.GetStatus.descriptor, Cluster.GetStatus.Input.self, Cluster.GetStatus.Output.self),
    RPCMethod(
      Cluster.TransferLeadership.descriptor, Cluster.TransferLeadership.Input.self,
      Cluster.TransferLeadership.Output.self),
    RPCMethod(Cluster.Recover.descriptor, Cluster.Recover.Input.self, Cluster.Recover.Output.self),
    RPCMethod(
      Cluster.RaiseFormatLevel.descriptor, Cluster.RaiseFormatLevel.Input.self, Cluster.RaiseFormatLevel.Output.self),
    RPCMethod(Cluster.SetQuota.descriptor, Cluster.SetQuota.Input.self, Cluster.SetQuota.Output.self),
    RPCMethod(Cluster.ListQuotas.descriptor, Cluster.ListQuotas.Input.self, Cluster.ListQuotas.Output.self),
    RPCMethod(Cluster.Scrub.descriptor, Cluster.Scrub.Input.self, Cluster.Scrub.Output.self),
    RPCMethod(Backups.Backup.descriptor, Backups.Backup.Input.self, Backups.Backup.Output.self),
    RPCMethod(Backups.BackupPieces.descriptor, Backups.BackupPieces.Input.self, Backups.BackupPieces.Output.self),
    RPCMethod(Invitations.Invite.descriptor, Invitations.Invite.Input.self, Invitations.Invite.Output.self),
    RPCMethod(Invitations.Join.descriptor, Invitations.Join.Input.self, Invitations.Join.Output.self),
  ]

  private static let betweenMembers: [RPCMethod] = [
    RPCMethod(Members.Deliver.descriptor, Members.Deliver.Input.self, Members.Deliver.Output.self),
    RPCMethod(Members.Introduce.descriptor, Members.Introduce.Input.self, Members.Introduce.Output.self),
    RPCMethod(Members.Release.descriptor, Members.Release.Input.self, Members.Release.Output.self),
    RPCMethod(Snapshots.Install.descriptor, Snapshots.Install.Input.self, Snapshots.Install.Output.self),
    RPCMethod(Repairs.FetchBlocks.descriptor, Repairs.FetchBlocks.Input.self, Repairs.FetchBlocks.Output.self),
  ]

  private static let standardGRPC: [RPCMethod] = [
    RPCMethod(Health.Check.descriptor, Health.Check.Input.self, Health.Check.Output.self),
    RPCMethod(Health.Watch.descriptor, Health.Watch.Input.self, Health.Watch.Output.self),
    RPCMethod(
      Reflection.ServerReflectionInfo.descriptor, Reflection.ServerReflectionInfo.Input.self,
      Reflection.ServerReflectionInfo.Output.self),
    RPCMethod(
      AlphaReflection.ServerReflectionInfo.descriptor, AlphaReflection.ServerReflectionInfo.Input.self,
      AlphaReflection.ServerReflectionInfo.Output.self),
  ]
}
