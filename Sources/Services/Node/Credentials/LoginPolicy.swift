// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Sectors
internal import Transport
internal import Trust

/// The calls that a login may make. A web server holds its keys, so a break-in there must give no control over
/// credentials, keys, clusters, backups or programs. A new call is refused until it is listed here.
///
/// The filesystem service refuses the rest: `Remove` of a credential, `Grant` and `Revoke` of a key, and the powers of
/// the root directory's owner.
enum LoginPolicy {
  private static let methodsByService: [String: Set<String>] = [
    "blocktree.v1.FilesystemService": [
      "Stat", "List", "MakeDirectory", "MakeSymbolicLink", "ReadSymbolicLink", "MakeLink", "Read", "Write", "Truncate",
      "Rename", "Remove", "OpenFile", "KeepFiles", "LockFile", "FindFileLock", "CloseFiles", "SetAttributes",
      "ReadExtendedAttributes", "ChangeExtendedAttribute", "StatFilesystem", "Watch", "HoldLeases", "OpenSession",
      "CancelOperation", "Session", "Grant", "Revoke", "ChangeShare", "ListShares", "Upload", "CancelUpload",
      "FindEntries", "Copy", "ReadFiles", "Transact",
    ],
    "blocktree.v1.WebLinkService": ["MakeWebLink", "ListWebLinks", "WithdrawWebLink", "OpenWebLink"],
    // Clients need these to find and reach the leader, and to list people.
    "blocktree.v1.ClusterService": ["GetStatus"],
    "blocktree.v1.DiscoveryService": ["Find", "ReadCredential", "GetNodeProof"],
    "blocktree.v1.LinkService": ["Connect"],
    "blocktree.v1.SectorService": ["ReadRecords", "Status"],
  ]

  static func admit(_ context: ServerContext) throws(SectorError) {
    guard context.caller.credential?.isLogin == true else { return }
    let service: String = context.descriptor.service.fullyQualifiedService
    // Health checks and reflection are open to every caller.
    if service.hasPrefix("grpc.") { return }
    guard self.methodsByService[service]?.contains(context.descriptor.method) == true else { throw .permissionDenied }
  }
}
