// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

/// Asks for a lease for the result of a read that has not begun yet.
package struct LeaseRequest: Sendable {
  let holder: LeaseHolderID
  let ticket: LeaseTicket
  /// Whether to wait until the cluster has stored the lease.
  let waits: Bool
}

/// Grants leases with the answers to reads.
///
/// The sector service keeps the leases, because it orders all changes. This service decides who may have one, and tells
/// the sector service on which inodes an answer depends.
struct LeasedReads: Sendable {
  let core: Filesystem

  /// Describes a file without following a symbolic link, and leases the directory that contains it.
  ///
  /// - Parameter leasesFileItself: whether to lease the file, which must be a directory.
  /// - Returns: no description if the directory has no such name. There is always a grant then.
  func stat(
    _ file: FileReference, lease: LeaseRequest, leasesFileItself: Bool, for caller: CallerIdentity
  ) async throws(FilesystemError) -> (info: FileInfo?, grant: LeaseGrant?) {
    try await self.core.retryingPathLookup { () throws(FilesystemError) -> (FileInfo?, LeaseGrant?)? in
      let place = try await self.core.resolvedPath(of: file, for: caller, follow: false)
      var record: InodeRecord?
      if let found = place.found, found.state.fileID.generation == self.core.sectors.generation {
        record = try await self.core.newestVersion(found.state)?.record
      }
      // Leave the unusual cases to the ordinary operation.
      guard record != nil || place.found == nil, place.nameWithinHome?.isInTrash != true else {
        return (try await self.core.stat(file, follow: false, for: caller), nil)
      }
      if let record { try self.core.requirePermission([], of: record, at: place, for: caller) }
      var directory = record
      if !leasesFileItself {
        directory = nil
        if let parent = place.parentWithinHome, parent.fileID.generation == self.core.sectors.generation {
          directory = try await self.core.newestVersion(parent)?.record
        }
      }
      var grant: LeaseGrant?
      if let directory,
        let read = self.leasedRead(
          lease, of: directory, at: place, named: file, files: record.map { [$0.fileID] } ?? [], for: caller,
          mayBeFiltered: record?.attributes.part.type == .directory && !place.leadsToShare)
      {
        grant = await self.grant(lease, for: read)
      }
      guard record != nil || grant != nil else { throw .notFound }
      let info: FileInfo? = record.map {
        self.core.info(
          of: $0, key: place.found?.state.key, isReadable: self.core.permits(.read, of: $0, at: place, for: caller))
      }
      return (info?.seen(by: caller, place.access), grant)
    }
  }

  func grant(_ lease: LeaseRequest, for read: LeasedRead) async -> LeaseGrant? {
    await self.core.role.leases?.grant([read], waits: lease.waits).first ?? nil
  }

  /// Runs a read of content that the caller knows from a lease. It may see a state up to two seconds old.
  ///
  /// - Parameter logIndex: the entry of the log that the read must see; 0 for an ordinary read.
  func readingLeasedContent<Value>(
    after logIndex: UInt64, _ read: () async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    guard logIndex > 0, let member = self.core.role.replica(of: self.core.sectors.generation) else {
      return try await read()
    }
    return try await self.core.role.confirmingReads { () async throws(FilesystemError) -> Value in
      await member.leaseStreams.relyOnLeases(upTo: logIndex)
      return try await read()
    }
  }

  /// Describes a read of a directory to the sector service; nil if the caller may not have a lease.
  ///
  /// - Parameters:
  ///   - place: the directory, or a name in it.
  ///   - reference: how the request has named that place.
  ///   - files: the files in the result.
  ///   - mayBeFiltered: whether these are directories that the caller sees by their own attributes.
  func leasedRead(
    _ lease: LeaseRequest, of directory: InodeRecord, at place: ResolvedPath, named reference: FileReference,
    files: [FileID], for caller: CallerIdentity, mayBeFiltered: Bool = false
  ) -> LeasedRead? {
    let isFiltered: Bool =
      mayBeFiltered && place.access.permitsFilteredListing(of: directory.attributes.part, for: caller)
    // Recalls reveal when files in the directory change, as a watch does.
    guard let member = self.core.role.replica(of: directory.fileID.generation), let principal = caller.path,
      directory.attributes.part.type == .directory,
      isFiltered || place.access.permitsEntering(directory.attributes.part, with: .read, for: caller)
    else { return nil }
    // No recall would report the change of a symbolic link on the way, or of a directory in another cluster. For the
    // home and the directories above it, see `rulesAboveLeases(for:)`.
    guard reference.fileByID != nil || place.path == reference.path,
      place.way.dropFirst().allSatisfy({ $0.fileID.generation == member.generation })
    else { return nil }
    let credential = Set([principal, caller.credentialPath ?? principal]).sorted().compactMap {
      member.credentials.entry($0)?.fileID
    }
    var read: LeasedRead = LeasedRead(
      of: directory.fileID, dependingOn: credential + place.directories, files: files, ticket: lease.ticket,
      for: lease.holder)
    read.isFiltered = isFiltered
    return read
  }

  /// The versions of the permissions and names of the home and the directories above it, which other clusters store.
  /// Leases must end when this value changes.
  func rulesAboveLeases(for caller: CallerIdentity) async throws(FilesystemError) -> [Inodes.Version] {
    // This refreshes the copies of their records.
    _ = try await self.core.accessAboveHome(for: caller)
    return self.core.ancestors.records.flatMap { [$0.attributes.part.version, $0.links.part.version] }
  }
}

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
