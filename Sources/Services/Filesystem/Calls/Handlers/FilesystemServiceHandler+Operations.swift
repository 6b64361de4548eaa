// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import SwiftProtobuf
internal import Sectors
internal import Trust

/// Operations on names and attributes.
extension FilesystemServiceHandler {
  /// A session's result has only the file's info, so leases and access are left out there.
  func stat(_ request: Blocktree_V1_StatRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_StatResponse
  {
    let info: FileInfo
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      info = try await self.openFiles.stat(file, for: call.caller)
    } else if request.hasLease, !request.follow, !call.isInSession,
      let lease = try self.parts.leases.beginLeasedRead(request.lease, call.caller)
    {
      let (info, grant) = try await self.parts.leases.stat(
        FileReference(request), lease: lease, leasesFileItself: request.lease.ofDirectoryItself, for: call.caller)
      return .with {
        if let info { $0.info = info.message }
        if let grant { $0.lease = grant.message }
      }
    } else if request.withAccess, !request.hasKnown, !request.hasLease, !call.isInSession {
      return try await AccessDescriptions(core: self.filesystem, trash: self.parts.trash).stat(request, call.caller)
    } else {
      info = try await self.filesystem.stat(FileReference(request), follow: request.follow, for: call.caller)
    }
    return .with { $0.info = info.message }
  }

  /// Lists a directory. Outside of a session, it also lists some below it if the request asks for that.
  func list(_ request: Blocktree_V1_ListRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_ListResponse
  {
    let (count, caller): (Int, CallerIdentity) = (try request.entryCountMax, call.caller)
    let lease: LeaseRequest? =
      request.hasLease && !request.trash ? try self.parts.leases.beginLeasedRead(request.lease, caller) : nil
    let turns: ReadTurns = ReadTurns(in: self.filesystem, for: caller, call.abandonment)
    let filling: PageFilling = PageFilling(deadline: call.deadline)
    guard let lease, request.hasAhead, request.withInfo, request.cursor.isEmpty, !call.isInSession else {
      let page = try await self.parts.listings.list(
        FileReference(request), after: Array(request.cursor), count: count, withInfo: request.withInfo,
        inTrash: request.trash, lease: lease, turns: turns, filling: filling, for: caller)
      return .with {
        $0.entries = page.entries.map(\.message)
        ($0.nextCursor, $0.isStale, $0.isFiltered) = (Data(page.next), page.isStale, page.isFiltered)
        if let grant = page.grant { $0.lease = grant.message }
      }
    }
    let (requested, ahead) = try await TreeListings(listings: self.parts.listings, turns: turns).list(
      FileReference(request), count: count, guessing: ListingGuesses(request.ahead), lease: lease, filling: filling,
      for: caller)
    return .with {
      $0.entries = requested.page.entries.map(\.message)
      ($0.nextCursor, $0.isStale) = (Data(requested.page.next), requested.page.isStale)
      $0.isFiltered = requested.page.isFiltered
      if let grant = requested.grant { $0.lease = grant.message }
      $0.ahead = ahead.map { listing in
        .with {
          $0.names = listing.names.map(\.description)
          $0.entries = listing.page.entries.map(\.message)
          if let grant = listing.grant { $0.lease = grant.message }
        }
      }
    }
  }

  func findEntries(_ request: Blocktree_V1_FindEntriesRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_FindEntriesResponse
  {
    var search: EntrySearch = try await EntrySearch(
      request, self.parts.listings, for: call.caller, abandonment: call.abandonment)
    return try await search.page()
  }

  func makeDirectory(
    _ request: Blocktree_V1_MakeDirectoryRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_MakeDirectoryResponse {
    let info: FileInfo = try await self.applyOnce(
      OperationContext(call.caller, request, droppable: call.droppable), at: FileReference(request), type: .directory
    ) {
      asked, path async throws(FilesystemError) in
      try await self.parts.creations.makeDirectory(
        path, mode: Mode(request: request.mode, exact: request.hasExactMode ? request.exactMode : nil, default: 0o755),
        unix: UnixAttributes.made(by: request.hasUnix ? request.unix : nil), parents: request.parents, asked)
    }
    return .with { $0.info = info.message }
  }

  func makeSymbolicLink(
    _ request: Blocktree_V1_MakeSymbolicLinkRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_MakeSymbolicLinkResponse {
    let info: FileInfo = try await self.applyOnce(
      OperationContext(call.caller, request, droppable: call.droppable), at: FileReference(request), type: .symbolicLink
    ) {
      asked, path async throws(FilesystemError) in
      try await self.parts.creations.makeSymbolicLink(
        path, target: Array(request.target.utf8), unix: UnixAttributes.made(by: request.hasUnix ? request.unix : nil),
        asked)
    }
    return .with { $0.info = info.message }
  }

  func readSymbolicLink(
    _ request: Blocktree_V1_ReadSymbolicLinkRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_ReadSymbolicLinkResponse {
    let target = try await self.parts.listings.readSymbolicLink(FileReference(request), for: call.caller)
    return .with { $0.target = String(decoding: target, as: UTF8.self) }
  }

  func makeLink(
    _ request: Blocktree_V1_MakeLinkRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_MakeLinkResponse {
    let info: FileInfo = try await self.applyOnce(
      OperationContext(call.caller, request, droppable: call.droppable), at: FileReference(request)
    ) {
      asked, path async throws(FilesystemError) in
      try await self.parts.creations.makeLink(
        FileReference(request.existing, request.hasKnownExisting ? request.knownExisting : nil), as: path,
        acceptsReaders: request.acceptsMoreReaders, asked)
    }
    return .with { $0.info = info.message }
  }

  func truncate(
    _ request: Blocktree_V1_TruncateRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_TruncateResponse {
    var asked = try OperationContext(call.caller, request)
    asked.chooseTrash(request)
    if request.hasOrigin { asked.origin = try RequestOrigin(request.origin) }
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      let info: FileInfo = try await self.openFiles.truncate(file, to: request.size, asked)
      return .with { $0.info = info.message }
    }
    asked.droppable = call.droppable
    let info: FileInfo = try await self.applyOnce(asked, at: FileReference(request)) {
      asked, path async throws(FilesystemError) in
      try await self.parts.writes.truncate(path, to: request.size, asked)
    }
    return .with { $0.info = info.message }
  }

  func rename(
    _ request: Blocktree_V1_RenameRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_RenameResponse {
    guard !request.keepsMode || request.inheritsAccess else { throw .invalid(field: "keeps_mode") }
    var asked = try OperationContext(call.caller, request, droppable: call.droppable)
    try asked.chooseTrash(request)
    if request.hasOrigin { asked.origin = try RequestOrigin(request.origin) }
    let info: FileInfo = try await self.parts.renames.rename(
      FileReference(request.from, request.hasKnownFrom ? request.knownFrom : nil),
      to: FileReference(request.to, request.hasKnownTo ? request.knownTo : nil),
      noReplace: request.noReplace || request.exchange,
      exchanges: request.exchange, acceptsReaders: request.acceptsMoreReaders,
      inheriting: request.inheritsAccess ? request.keepsMode ? .groupAndAccessList : .all : nil, asked)
    return .with { $0.info = info.message }
  }

  func remove(
    _ request: Blocktree_V1_RemoveRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_RemoveResponse {
    guard request.kind == .unchanged || request.expected.contentToken.isEmpty else { throw .invalid(field: "expected") }
    let kind: ExpectedFileType
    switch request.kind {
    case .unspecified: kind = request.withContents ? .any : .file
    case .file: kind = .file
    case .directory: kind = .directory
    case .any: kind = .any
    case .credential: kind = .credential
    case .unchanged: kind = .unchanged(try request.expectedFile)
    case .UNRECOGNIZED: throw .invalid(field: "kind")
    }
    guard !request.hasExpected || request.kind == .unchanged else { throw .invalid(field: "expected") }
    guard !request.force || kind == .credential else { throw .invalid(field: "force") }
    var asked = try OperationContext(call.caller, request, droppable: call.droppable)
    let keeping: TrashPolicy = try asked.chooseTrash(request)
    if request.hasOrigin { asked.origin = try RequestOrigin(request.origin) }
    let file: FileReference = try FileReference(request)
    var item: TrashItem?
    do throws(FilesystemError) {
      item = try await self.parts.removals.remove(
        file, expecting: kind, keeping: keeping, keysOnly: request.keysOnly, isForced: request.force, asked)
    } catch {
      guard error == .permissionDenied, kind == .credential, !request.keysOnly else { throw error }
      try await self.parts.credentials.own.removeDevice(file.path, asked)
    }
    return .with {
      if let item { $0.trash = item.message }
      $0.keysOnly = request.keysOnly
    }
  }

  func setAttributes(
    _ request: Blocktree_V1_SetAttributesRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_SetAttributesResponse {
    let change: AttributeChange = try AttributeChange(request)
    var asked: OperationContext = try OperationContext(call.caller, request)
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      let info: FileInfo = try await self.openFiles.setAttributes(file, change, asked)
      return .with { $0.info = info.message }
    }
    asked.droppable = call.droppable
    let info = try await self.applyOnce(asked, at: FileReference(request)) {
      asked, path async throws(FilesystemError) in
      try await self.parts.attributes.setAttributes(path, follow: request.follow, change, asked)
    }
    // Other members may now put files into the trash, so the cluster must know that a trash exists.
    if change.trash?.keptSeconds ?? 0 > 0 { try? await self.parts.trashLedger.register() }
    return .with { $0.info = info.message }
  }

  func readExtendedAttributes(
    _ request: Blocktree_V1_ReadExtendedAttributesRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_ReadExtendedAttributesResponse {
    let attributes: ExtendedAttributes
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      attributes = try await self.openFiles.extendedAttributes(of: file, for: call.caller)
    } else {
      attributes = try await self.parts.attributes.extendedAttributes(
        of: FileReference(request), follow: request.follow, for: call.caller)
    }
    return .with { $0.attributes = attributes.messages }
  }

  func changeExtendedAttribute(
    _ request: Blocktree_V1_ChangeExtendedAttributeRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_ChangeExtendedAttributeResponse {
    let value = Array(request.attribute.value)
    let change: ExtendedAttributes.Change
    switch request.change {
    case .set: change = .set(value)
    case .create: change = .create(value)
    case .replace: change = .replace(value)
    case .remove: change = .remove
    case .unspecified, .UNRECOGNIZED: throw .invalid(field: "change")
    }
    var asked = try OperationContext(call.caller, request)
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      let info: FileInfo = try await self.openFiles.changeExtendedAttribute(
        request.attribute.name, of: file, change, asked)
      return .with { $0.info = info.message }
    }
    asked.droppable = call.droppable
    let info: FileInfo = try await self.applyOnce(asked, at: FileReference(request)) {
      asked, path async throws(FilesystemError) in
      try await self.parts.attributes.changeExtendedAttribute(
        request.attribute.name, of: path, follow: request.follow, change, asked)
    }
    return .with { $0.info = info.message }
  }

  func statFilesystem(
    _ request: Blocktree_V1_StatFilesystemRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_StatFilesystemResponse {
    let path = request.path.isEmpty && !request.hasKnown ? FileReference(.root) : try FileReference(request)
    let info = try await self.parts.attributes.statFilesystem(
      path, for: call.caller, entersSite: request.plannedBytes > 0 || request.countsUsableBytes)
    let questions: SpaceQuestions = SpaceQuestions(keeper: self.parts.trashKeeper, info: info, caller: call.caller)
    try await questions.requireRoom(for: request.plannedBytes, keepsOwners: request.keepsOwners)
    let usable: (UInt64, UInt64) = request.countsUsableBytes ? try await questions.usableSpace() : (0, 0)
    return .with {
      ($0.usableBytes, $0.liveBytes) = usable
      $0.totalBytes = info.totalBytes
      $0.usedBytes = info.usedBytes
      $0.freeBytes = info.freeBytes
      $0.inodes = info.usedInodes
      $0.totalInodes = info.usedInodes + info.freeInodes
      $0.freeInodes = info.freeInodes
      $0.sectorSize = UInt32(info.sectorSize)
      $0.generation = info.generation.rawValue
      $0.trashBytes = info.trashBytes
      $0.trashItems = info.trashItems
      if info.generation == self.filesystem.sectors.generation,
        let early = EarlyDeletionRecord(recentIn: self.filesystem)
      {
        $0.earlyDeletedItems = early.itemCount
        $0.lastEarlyDeletionNs = early.lastTime
      }
      $0.limits = info.limits?.map(Blocktree_V1_SpaceLimit.init) ?? []
      $0.limitsUnknown = info.limits == nil
    }
  }

  /// The address of an open file; nil if the request names a path instead.
  static func openFileAddress(_ address: String, insteadOf path: String) throws(FilesystemError) -> String? {
    if address.isEmpty { return nil }
    guard path.isEmpty else { throw .invalid(field: "open_file") }
    return address
  }
}

extension Blocktree_V1_ListRequest {
  /// The most entries of the requested page.
  var entryCountMax: Int {
    get throws(FilesystemError) {
      let (count, limit): (Int, Int) = (Int(self.pageSize), Listings.pageEntryCountMax)
      guard count <= limit else { throw .tooLarge("page_size", limit: limit, found: count) }
      return count == 0 ? limit : count
    }
  }
}
