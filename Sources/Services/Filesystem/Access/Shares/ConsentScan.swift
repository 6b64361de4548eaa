// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

/// Checks everything in a directory that enters or leaves a share, including its trash, but not nested shares.
///
/// The versions of all directories become conditions of the commit, so no file can arrive unchecked. One scan serves
/// all attempts of a request, and reads the files of a directory again only after that directory has changed.
final class ConsentScan: Sendable {
  private struct Summary: Sendable {
    let version: Version
    var entryCount: Int = 0
    var directories: [DirectoryEntry] = []
    /// The files with several names.
    var linked: [(name: PathComponent, parents: [FileID])] = []
    var hasForeign: Bool = false
    /// The first file of another owner that a share would open.
    var firstForeign: (name: PathComponent, owner: TreePath)?
    /// Another owner of a file with several names. The trash does not protect such a file.
    var ownerOfLinked: TreePath?
    var firstCredential: PathComponent?
    var hasTrash: Bool = false
  }

  private struct Visit: Sendable {
    let directory: InodeState
    /// The caller's access in the directory above.
    let access: PathAccess
    /// The directory's name in errors; nil if the caller may not see it.
    let label: String?
    /// Inside an automatic share that dissolves, the files leave that share.
    var crossing: ShareCrossing
    /// Whether the directory is at or below an item in the trash that a later share does not open.
    var isProtected: Bool = false
  }

  private struct Mover: Sendable {
    let path: TreePath
    let ownsRoot: Bool

    func dissolves(_ share: Share, _ crossing: ShareCrossing) -> Bool {
      share.isAutomatic && crossing.to != nil && (self.ownsRoot || share.manager == self.path)
    }

    /// Whether any content can make the crossing fail.
    func isRestricted(_ crossing: ShareCrossing) -> Bool {
      !self.ownsRoot && (crossing.needsConsent(by: self.path) || !crossing.allowsOtherNames(by: self.path))
    }
  }

  private static let directoriesMax: Int = 16_384
  private static let entriesMax: Int = 500_000
  /// A gateway needs a call for each record.
  private static let entriesAtGatewayMax: Int = 20_000
  /// For a scan that looks only for shared folders.
  private static let entriesInSearchMax: Int = 5_000
  private static let dissolvedMax: Int = 64
  /// A tree that keeps changing must not stop a caller who may move any content.
  private static let unrestrictedAttemptsMax: Int = 16
  private static let labelByteCountMax: Int = 512

  private let summaries: Mutex<[FileID: Summary]> = Mutex([:])
  private let unrestrictedAttempts: Mutex<[FileID: Int]> = Mutex([:])

  /// Requires that the edit's caller may take a directory and its contents across. The caller must apply the result.
  ///
  /// - Parameter endsShare: whether the directory's own share ends, so that its contents count.
  /// - Throws: `shareRefused`.
  func require(
    _ crossing: ShareCrossing, of top: InodeState, named name: PathComponent?, _ access: PathAccess,
    endsShare: Bool = false, _ edit: inout Edit
  ) async throws(FilesystemError) -> CrossingEffect {
    // An ended share returns to its manager, even if the owner of the root directory ends it.
    guard let caller = endsShare ? crossing.from?.manager : edit.caller.path else { throw .permissionDenied }
    let mover = Mover(path: caller, ownsRoot: try await edit.filesystem.ownsRootDirectory(edit.caller))
    let label: String? = name.map { (TrashName($0)?.original ?? $0).description }
    var start = Visit(directory: top, access: access, label: label, crossing: crossing)
    var effect = CrossingEffect()
    if !endsShare, let share = try await edit.attributes(of: top.fileID).share {
      guard try Self.enter(share, &start, mover, &effect) else { return effect }
    }
    if mover.isRestricted(start.crossing) { return try await self.walk(from: start, mover, effect, &edit) }
    if crossing.from != nil, crossing.to != nil { return effect }
    let attempt: Int = self.unrestrictedAttempts.withLock { attempts in
      attempts[top.fileID, default: 0] += 1
      return attempts[top.fileID, default: 0]
    }
    do throws(FilesystemError) {
      if attempt <= Self.unrestrictedAttemptsMax { return try await self.walk(from: start, mover, effect, &edit) }
    } catch {
      switch error {
      case .shareRefused, .noKey, .dataLoss, .sector(.dataLoss):
        self.unrestrictedAttempts.withLock { $0[top.fileID] = Self.unrestrictedAttemptsMax }
      default: throw error
      }
    }
    // The contents are unknown, so they may belong to other people.
    if crossing.to == nil { effect.automaticShare = Share(manager: caller, isAutomatic: true) }
    return effect
  }

  /// Requires that a shared folder may cross, and returns whether it dissolves, so that its contents cross, too.
  private static func enter(
    _ share: Share, _ visit: inout Visit, _ mover: Mover, _ effect: inout CrossingEffect
  ) throws(FilesystemError) -> Bool {
    guard mover.dissolves(share, visit.crossing) else {
      if mover.ownsRoot || visit.crossing.allows(share, by: mover.path) { return false }
      throw .shareRefused(.sharedFolder(file: visit.label))
    }
    guard effect.dissolved.count < Self.dissolvedMax else { throw .shareRefused(.tooLarge) }
    effect.dissolved.append(visit.directory.fileID)
    visit.crossing = ShareCrossing(from: share, to: visit.crossing.to)
    return true
  }

  /// Adds conditions to the edit only if the result depends on them.
  private func walk(
    from start: Visit, _ mover: Mover, _ initial: CrossingEffect, _ edit: inout Edit
  ) async throws(FilesystemError) -> CrossingEffect {
    let (core, identity, caller): (Filesystem, CallerIdentity, TreePath) = (edit.filesystem, edit.caller, mover.path)
    let isRestricted: Bool = mover.isRestricted(start.crossing)
    var effect: CrossingEffect = initial
    effect.readers = start.crossing.to
    var waiting: [Visit] = [start]
    var conditions: [Commit.Condition] = edit.conditions
    var entered: Set<FileID> = []
    // The directories in which files have names, each with the label of one such file.
    var linkedFrom: [FileID: String?] = [:]
    // A shared folder that the caller may take out, but not bring back.
    var oneWayFolder: Visit?
    var room: Int = core.role.stores(core.sectors.generation) ? Self.entriesMax : Self.entriesAtGatewayMax
    if !isRestricted, start.crossing.to != nil { room = Self.entriesInSearchMax }
    while var visit = waiting.popLast() {
      try await WalkStep.begin()
      guard let record = try await core.newestVersion(visit.directory)?.record else { continue }
      let attributes: AttributesPart = record.attributes.part
      conditions.append(.init(record.fileID, record.version))
      if let share = attributes.share, record.fileID != start.directory.fileID,
        visit.isProtected ? true : try !Self.enter(share, &visit, mover, &effect)
      {
        if isRestricted, !visit.isProtected,
          !ShareCrossing(from: nil, to: start.crossing.from).allows(share, by: caller)
        {
          oneWayFolder = visit
        }
        effect.readers = nil
        continue
      }
      let crossing: ShareCrossing = visit.crossing
      let needsConsent: Bool = isRestricted && crossing.needsConsent(by: caller)
      if needsConsent, !visit.isProtected, attributes.rules.owner != caller {
        throw Self.noConsent(of: attributes.rules.owner, visit.label)
      }
      guard attributes.servedByGeneration == nil, !attributes.isCutOff else {
        throw .shareRefused(.unchecked(file: visit.label))
      }
      let summary: Summary = try await self.summary(of: visit.directory, record.version, room: room, caller, core)
      room -= summary.entryCount
      guard conditions.count + waiting.count + summary.directories.count <= Self.directoriesMax else {
        throw .shareRefused(.tooLarge)
      }
      if crossing.to == nil, attributes.rules.owner != caller || summary.hasForeign {
        effect.automaticShare = Share(manager: caller, isAutomatic: true)
        if !isRestricted { return effect }
      }
      // A key would open the trash, which stays closed to new members.
      if crossing.from?.isAutomatic != true, summary.hasTrash { effect.readers = nil }
      let label: String? = visit.access.permitsEntering(attributes, with: .read, for: identity) ? visit.label : nil
      if isRestricted, let name = summary.firstCredential {
        throw .shareRefused(.unchecked(file: Self.label(name, in: label)))
      }
      if needsConsent, !visit.isProtected, let foreign = summary.firstForeign {
        throw Self.noConsent(of: foreign.owner, Self.label(foreign.name, in: label))
      }
      if needsConsent, let owner = summary.ownerOfLinked { throw Self.noConsent(of: owner, nil) }
      entered.insert(record.fileID)
      for file in summary.linked where isRestricted && !crossing.allowsOtherNames(by: caller) {
        for parent in file.parents { linkedFrom.updateValue(Self.label(file.name, in: label), forKey: parent) }
      }
      let inside: PathAccess = visit.access.entering(attributes, for: identity)
      for entry in summary.directories {
        try await WalkStep.begin()
        let directory: InodeState = try await core.state(of: entry)
        let isProtected: Bool = try await KeptNote.protects(entry, in: core) || visit.isProtected
        waiting.append(
          Visit(
            directory: directory, access: inside, label: isProtected ? nil : Self.label(entry.name, in: label),
            crossing: crossing, isProtected: isProtected))
      }
    }
    if let outside = linkedFrom.first(where: { !entered.contains($0.key) }) {
      throw .shareRefused(.otherNames(file: outside.value))
    }
    // That folder would keep the other people's files from returning.
    if let oneWayFolder, effect.automaticShare != nil { throw .shareRefused(.sharedFolder(file: oneWayFolder.label)) }
    edit.conditions = conditions
    return effect
  }

  /// - Parameter version: was read before the entries. If they are newer, the condition on this version fails.
  private func summary(
    of directory: InodeState, _ version: Version, room: Int, _ caller: TreePath, _ core: Filesystem
  ) async throws(FilesystemError) -> Summary {
    if let known = self.summaries.withLock({ $0[directory.fileID] }), known.version == version { return known }
    var summary = Summary(version: version)
    var scan = DirectoryScan(directory)
    while let page = try await core.nextPage(of: &scan) {
      summary.entryCount += page.entries.count
      guard summary.entryCount <= room else { throw .shareRefused(.tooLarge) }
      if page.entries.contains(where: \.name.isInTrash) { summary.hasTrash = true }
      summary.directories += page.entries.filter { $0.type == .directory }
      try await ReadConfirmation.groupReads { () async throws(FilesystemError) in
        for entry in page.entries where entry.type != .directory {
          try await WalkStep.begin()
          guard let record = try await core.newestRecord(entry.fileID) else { continue }
          let owner: TreePath = record.attributes.part.rules.owner
          if entry.type == .credential, summary.firstCredential == nil { summary.firstCredential = entry.name }
          let isLinked: Bool = record.links.part.count > 1
          if isLinked { summary.linked.append((entry.name, record.links.part.parents)) }
          guard owner != caller else { continue }
          summary.hasForeign = true
          if isLinked, summary.ownerOfLinked == nil { summary.ownerOfLinked = owner }
          if summary.firstForeign == nil, try await !KeptNote.protects(entry, in: core) {
            summary.firstForeign = (entry.name, owner)
          }
        }
      }
    }
    self.summaries.withLock { $0[directory.fileID] = summary }
    return summary
  }

  private static func label(_ name: PathComponent, in directory: String?) -> String? {
    guard let directory, directory.utf8.count < Self.labelByteCountMax else { return nil }
    return directory + "/" + (TrashName(name).map { "\($0.original) (in the trash)" } ?? name.description)
  }

  private static func noConsent(of owner: TreePath, _ label: String?) -> FilesystemError {
    .shareRefused(.consent(file: label, owner: label == nil ? nil : owner))
  }
}
