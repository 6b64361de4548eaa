// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import SectorStore
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Describes how the directories above a file affect access to it. A client cannot find that out by itself, because
/// these directories may be closed to it.
struct AccessDescriptions: Sendable {
  private static let otherNamesMax: Int = 16
  private static let otherNamesByteCountMax: Int = 256 << 10
  private static let keptSubjectsMax: Int = 512

  let core: Filesystem
  let trash: Trash

  func stat(
    _ request: Blocktree_V1_StatRequest, _ caller: CallerIdentity
  ) async throws(FilesystemError) -> Blocktree_V1_StatResponse {
    let path: TreePath = try TreePath(request: request.path)
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> Blocktree_V1_StatResponse? in
      guard let file = try await self.core.attemptFileLookup(path, for: caller, follow: request.follow) else {
        return nil
      }
      let record: InodeRecord = file.known.record
      try self.core.requirePermission([], of: record, at: file.place, for: caller)
      var way: [InodeRecord] = self.core.ancestors.ancestorRecords?.reversed() ?? []
      guard self.core.home.path.isRoot || !way.isEmpty else { throw .parentUnreachable }
      for directory in file.place.way where directory.fileID != record.fileID {
        guard let found = try await self.core.newestVersionOrStaleHome(directory) else { return nil }
        way.append(found.known.record)
      }
      var info: FileInfo = self.core.info(of: record, key: file.state.key).seen(by: caller, file.place.access)
      info.isStale = file.isStale
      info.share = await self.actingShare(info.share, root: way.first)
      let access: Blocktree_V1_AccessContext = try await self.context(of: record, at: file.place, way, for: caller)
      return .with { ($0.info, $0.access) = (info.message, access) }
    }
  }

  /// - Parameter way: the directories from the root to the file's parent.
  private func context(
    of record: InodeRecord, at place: ResolvedPath, _ way: [InodeRecord], for caller: CallerIdentity
  ) async throws(FilesystemError) -> Blocktree_V1_AccessContext {
    let file: AttributesPart = record.attributes.part
    var context: Blocktree_V1_AccessContext = Blocktree_V1_AccessContext()
    context.callerMayWrite = self.mayWrite(record, at: place, caller)
    context.callerMayManage =
      try await self.core.ownsRootDirectory(caller) || place.access.hasOwnerRights(for: file, caller)

    var audience: Audience = file.share == nil ? Self.audience(way) : Self.audience(way).withKeysOnly
    if context.callerMayManage || place.access.share(of: file)?.role(of: caller) != nil
      || Self.isVisible(way, to: caller)
    {
      context.path = place.path.description
      context.rootOwner = (way.first ?? record).attributes.part.rules.owner.description
      // An unreadable rule stays unknown.
      if let rule = try? await TrashRule(keptSeconds: self.trash.retentionSeconds(at: place)) {
        context.trash = rule.message
      }
    } else {
      audience = audience.limited(to: caller, way: place.access.way)
    }
    context.audience = audience.message
    if !context.path.isEmpty, let share = await self.actingShare(audience.share, root: way.first) {
      context.audience.share = share.message
    }
    let kept: KeptAudience = KeptAudience(core: self.core)
    if place.isInTrash {
      let former: [AccessEntry.Subject] =
        audience.share == nil ? KeptAudience.formerSubjects(of: record, at: place) : []
      // The access of other people would tell the caller about hidden directories.
      let subjects: [AccessEntry.Subject?] =
        context.path.isEmpty
        ? [caller.path.map { .principal($0) }] : [nil] + Array(audience.subjects(for: file).union(former))
      if subjects.count > Self.keptSubjectsMax { context.audience.isPartial = true }
      for subject in subjects.prefix(Self.keptSubjectsMax) {
        context.keptAccess.append(try await kept.entry(for: subject, at: place.path))
      }
    }
    var holders: Set<TreePath> = Set(audience.keyHolders.keys).union(file.readcapHolders)

    let parents: [FileID] = Set(record.links.part.parents).filter { $0 != way.last?.fileID }.sorted()
    if file.type != .directory, !parents.isEmpty {
      var byteCount: Int = 0
      for parent in parents.prefix(context.callerMayManage ? Self.otherNamesMax : 0) {
        guard let other = await self.way(to: parent, joining: way).map(Self.audience) else { continue }
        var message: Blocktree_V1_Audience = other.message
        // Like a share without members, such a name adds only the keys of its directories.
        if (try? await kept.hasOnlyKeptNames(record, in: parent)) == true {
          message.share = Share(manager: .root).message
        }
        let bytes: [UInt8] = (try? message.serializedBytes()) ?? []
        byteCount += bytes.count
        if byteCount > Self.otherNamesByteCountMax { break }
        context.otherNames.append(message)
        holders.formUnion(other.keyHolders.keys)
      }
      context.omitsNames = context.otherNames.count < parents.count
    }
    context.processes = await self.processes(among: holders).map(\.description)
    for path in holders.union(file.rules.entries.map(\.subject.path)).sorted() where await self.isDevice(path) {
      context.devices.append(path.description)
    }
    return context
  }

  /// A share with the manager who has the access now, who may be a stand-in.
  private func actingShare(_ share: Share?, root: InodeRecord?) async -> Share? {
    guard let owner = root?.attributes.part.rules.owner else { return share }
    return await StandIn(self.core, for: .principal(owner)).applied(to: share)
  }

  private func mayWrite(_ record: InodeRecord, at place: ResolvedPath, _ caller: CallerIdentity) -> Bool {
    let file: AttributesPart = record.attributes.part
    guard file.type == .directory else { return self.core.permits(.write, of: record, at: place, for: caller) }
    return self.core.permits([.write, .execute], of: record, at: place, for: caller)
      && place.access.entering(file, for: caller).isOpen && !place.isInTrash
  }

  private func isDevice(_ path: TreePath) async -> Bool {
    guard DeviceClaim.possiblePerson(of: path) != nil else { return false }
    return await self.core.credential(of: path)?.device != nil
  }

  private static func audience(_ way: [InodeRecord]) -> Audience {
    way.reduce(into: Audience()) { $0.enter($1.attributes.part, isCutOff: $1.attributes.part.isCutOff) }
  }

  /// Whether the caller could get the attributes of all these directories with `stat`.
  private static func isVisible(_ way: [InodeRecord], to caller: CallerIdentity) -> Bool {
    var (access, holdsKey): (PathAccess, Bool) = (.start, false)
    for directory in way.lazy.map(\.attributes.part) {
      holdsKey = holdsKey && !directory.isCutOff || access.holdsKey(of: directory, caller)
      guard holdsKey || access.reveals(directory, to: caller) else { return false }
      access = access.entering(directory, for: caller)
    }
    return true
  }

  /// The directories from the root to another directory; nil if one of them cannot be read.
  private func way(to directory: FileID, joining known: [InodeRecord]) async -> [InodeRecord]? {
    var below: [InodeRecord] = []
    var next: FileID? = directory
    while let file = next, below.count < TreePath.byteCountMax / 2 {
      if let index = known.firstIndex(where: { $0.fileID == file }) { return Array(known[...index]) + below.reversed() }
      guard let record = try? await self.core.newestRecord(file) else { return nil }
      below.append(record)
      next = record.links.part.parents.first
    }
    return nil
  }

  /// The key holders that this process knows to be processes.
  private func processes(among holders: Set<TreePath>) async -> [TreePath] {
    var known: [KnownProcess] = self.core.remoteLookups.parent()?.processes ?? []
    known += await self.core.processes(in: self.core.home.path, self.core.home.fileID)
    return holders.sorted().filter { holder in
      known.contains { $0.path == holder }
        || self.core.role.storedCredential(at: holder)?.claims.services.isEmpty == false
    }
  }
}

/// Describes the access to names in the trash, for ``AccessDescriptions``.
struct KeptAudience: Sendable {
  let core: Filesystem

  /// The principals and groups that had rights of their own when the items on a path were kept.
  static func formerSubjects(of record: InodeRecord, at place: ResolvedPath) -> [AccessEntry.Subject] {
    self.notes(of: record, at: place).flatMap(\.message.people).compactMap { try? AccessEntry($0).subject }
  }

  /// Looks up a file in the trash as a subject would, so that all rules of the trash apply.
  ///
  /// - Parameter subject: nil for anonymous callers.
  func entry(for subject: AccessEntry.Subject?, at path: TreePath) async throws(FilesystemError)
    -> Blocktree_V1_AccessEntry
  {
    let caller: CallerIdentity = subject.map(Audience.caller) ?? .anonymous
    var permission: Permission = []
    do throws(FilesystemError) {
      let file: Filesystem.ResolvedFile = try await self.core.resolveExistingFile(path, for: caller, follow: false)
      for wanted in [Permission.read, .execute]
      where self.core.permits(wanted, of: file.known.record, at: file.place, for: caller) {
        permission.insert(wanted)
      }
      if file.state.type != .directory, self.core.permits(.write, of: file.known.record, at: file.place, for: caller) {
        permission.insert(.write)
      }
    } catch {
      switch error {
      case .permissionDenied, .notFound: break
      default: throw error
      }
    }
    return .with {
      if let subject { ($0.path, $0.isGroup) = (subject.path.description, subject == .group(subject.path)) }
      $0.permission = UInt32(permission.rawValue)
    }
  }

  /// Whether all names of a file in a directory are in the trash, and open only to writers of its other names.
  func hasOnlyKeptNames(_ record: InodeRecord, in directory: FileID) async throws -> Bool {
    guard let path = try await self.core.currentPathBelowHome(of: record.fileID, in: directory),
      path.components.contains(where: \.isInTrash)
    else { return false }
    let place: ResolvedPath = try await self.core.resolvedPath(
      of: path, for: .principal(self.core.identity.path), follow: false)
    return !Self.notes(of: record, at: place).isEmpty
  }

  private static func notes(of record: InodeRecord, at place: ResolvedPath) -> [KeptNote] {
    guard let found = place.found?.state else { return [] }
    let files: [(state: InodeState, record: InodeRecord)] = Array(zip(place.way, place.wayRecords)) + [(found, record)]
    return zip(place.path.components.reversed(), files.reversed()).compactMap { name, file in
      TrashName(name).flatMap { KeptNote(of: $0, file.record, key: file.state.key) }
    }
  }
}
