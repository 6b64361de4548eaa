// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Synchronization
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
    var firstForeign: (name: PathComponent, owner: TreePath)?
    var firstCredential: PathComponent?
  }

  private struct Visit: Sendable {
    let directory: InodeState
    /// The caller's access in the directory above.
    let access: PathAccess
    /// The directory's name in errors; nil if the caller may not see it.
    let label: String?
  }

  private static let directoriesMax: Int = 16_384
  private static let entriesMax: Int = 500_000
  /// A gateway needs a call for each record.
  private static let entriesAtGatewayMax: Int = 20_000
  private static let labelByteCountMax: Int = 512

  private let summaries: Mutex<[FileID: Summary]> = Mutex([:])

  /// Requires that the edit's caller may take a directory and its contents across.
  ///
  /// - Parameter endsShare: whether the directory's own share ends, so that its contents count.
  /// - Throws: `shareRefused`.
  func require(
    _ crossing: ShareCrossing, of top: InodeState, named name: PathComponent?, _ access: PathAccess,
    endsShare: Bool = false, _ edit: inout Edit
  ) async throws(FilesystemError) {
    let (core, identity): (Filesystem, CallerIdentity) = (edit.filesystem, edit.caller)
    guard let caller = identity.path else { throw .permissionDenied }
    guard crossing.needsConsent || !crossing.allowsOtherNames(by: caller),
      try await !core.ownsRootDirectory(identity)
    else { return }
    var waiting: [Visit] = [Visit(directory: top, access: access, label: name?.description)]
    var entered: Set<FileID> = []
    // The directories in which files have names, each with the label of one such file.
    var linkedFrom: [FileID: String?] = [:]
    var room: Int = core.member == nil ? Self.entriesAtGatewayMax : Self.entriesMax
    while let visit = waiting.popLast() {
      guard let record = try await core.newestVersion(visit.directory)?.record else { continue }
      let attributes: AttributesPart = record.attributes.part
      edit.conditions.append(.init(record.fileID, record.version))
      if attributes.share != nil, !endsShare || record.fileID != top.fileID {
        guard crossing.allowsSharedFolders(by: caller) else { throw .shareRefused(.sharedFolder(file: visit.label)) }
        continue
      }
      if crossing.needsConsent, attributes.rules.owner != caller {
        throw Self.noConsent(of: attributes.rules.owner, visit.label)
      }
      guard attributes.servedByGeneration == nil, !attributes.isCutOff else {
        throw .shareRefused(.unchecked(file: visit.label))
      }
      let summary: Summary = try await self.summary(of: visit.directory, record.version, room: room, caller, core)
      room -= summary.entryCount
      guard edit.conditions.count + waiting.count + summary.directories.count <= Self.directoriesMax else {
        throw .shareRefused(.tooLarge)
      }
      let label: String? = visit.access.permitsEntering(attributes, with: .read, for: identity) ? visit.label : nil
      if let name = summary.firstCredential { throw .shareRefused(.unchecked(file: Self.label(name, in: label))) }
      if crossing.needsConsent, let foreign = summary.firstForeign {
        throw Self.noConsent(of: foreign.owner, Self.label(foreign.name, in: label))
      }
      entered.insert(record.fileID)
      for file in summary.linked where !crossing.allowsOtherNames(by: caller) {
        for parent in file.parents { linkedFrom.updateValue(Self.label(file.name, in: label), forKey: parent) }
      }
      let inside: PathAccess = visit.access.entering(attributes, for: identity)
      for entry in summary.directories {
        let directory: InodeState = try await core.state(of: entry)
        waiting.append(Visit(directory: directory, access: inside, label: Self.label(entry.name, in: label)))
      }
    }
    if let outside = linkedFrom.first(where: { !entered.contains($0.key) }) {
      throw .shareRefused(.otherNames(file: outside.value))
    }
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
      guard !Task.isCancelled else { throw .sector(.busy) }
      summary.directories += page.entries.filter { $0.type == .directory }
      try await ReadConfirmation.groupReads { () async throws(FilesystemError) in
        for (index, entry) in page.entries.enumerated() where entry.type != .directory {
          // Heartbeats share this thread.
          if index % 64 == 63 { await Task.yield() }
          guard let record = try await core.newestRecord(entry.fileID) else { continue }
          let owner: TreePath = record.attributes.part.rules.owner
          if entry.type == .credential, summary.firstCredential == nil { summary.firstCredential = entry.name }
          if owner != caller, summary.firstForeign == nil { summary.firstForeign = (entry.name, owner) }
          if record.links.part.count > 1 { summary.linked.append((entry.name, record.links.part.parents)) }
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
