// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

extension LeaseHolderID {
  init(request bytes: Data, _ caller: CallerIdentity) throws(FilesystemError) {
    guard let principal = caller.path else { throw .permissionDenied }
    guard let id = LeaseHolderID(bytes, of: principal) else { throw .invalid(field: "holder") }
    self = id
  }
}

extension LeasedReads {
  /// Call this before the read. Nil if this process does not lead, so that it grants no leases.
  func beginLeasedRead(
    _ message: Blocktree_V1_LeaseRequest, _ caller: CallerIdentity
  ) throws(FilesystemError) -> LeaseRequest? {
    let holder = try LeaseHolderID(request: message.holder, caller)
    return self.core.role.leases?.makeTicket().map { LeaseRequest(holder: holder, ticket: $0, waits: message.waits) }
  }
}

extension LeaseGrant {
  var message: Blocktree_V1_LeaseGrant {
    .with {
      $0.directory = self.directory.message
      $0.logIndex = self.logIndex
      $0.isUsable = self.isUsable
      $0.coversAbsentNames = self.coversAbsentNames
      $0.uncoveredNames = self.uncoveredNames.map(\.message)
      $0.uncoveredDescriptions = self.uncoveredDescriptions.map(\.message)
    }
  }
}

extension LeaseStream.Message {
  func message(in generation: Generation) -> Blocktree_V1_HoldLeasesResponse {
    switch self {
    case .recall(let recall): .with { $0.recalls = [recall.message(in: generation)] }
    case .renewed(let renewal, let duration):
      .with { ($0.renewal, $0.leaseMs, $0.sparesForgottenFiles) = (renewal, duration.milliseconds, true) }
    }
  }
}

extension LeaseRecall {
  fileprivate func message(in generation: Generation) -> Blocktree_V1_LeaseRecall {
    .with {
      $0.number = self.number
      $0.directories = self.directories.map { FileID(generation: generation, inode: $0).message }
      switch self.kind {
      case .data(.description, let inode):
        ($0.kind, $0.fileID) = (.description_, FileID(generation: generation, inode: inode).message)
      case .data(.names, let inode):
        ($0.kind, $0.fileID) = (.names, FileID(generation: generation, inode: inode).message)
      case .data(.absentNames, _): $0.kind = .absentNames
      case .data(.access, _): $0.kind = .access
      case .data(.path, _): $0.kind = .paths
      case .allDescriptions: $0.kind = .allDescriptions
      case .allNames: $0.kind = .allNames
      }
    }
  }
}
