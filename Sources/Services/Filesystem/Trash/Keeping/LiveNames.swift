// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Checks a caller's rights for files by their names outside the trash. Reads each directory once.
struct LiveNames: Sendable {
  private enum Directory: Sendable {
    /// - Parameter keptNames: the number of names that each file has in the directory's trash.
    case live(way: [FileID], access: PathAccess, keptNames: [FileID: Int])
    case removed
    /// This process does not serve the directory.
    case unknown
  }

  private let core: Filesystem
  private let caller: CallerIdentity
  private var directories: [FileID: Directory] = [:]

  init(_ core: Filesystem, for caller: CallerIdentity) {
    self.core = core
    self.caller = caller
  }

  /// Requires that the caller may make a hard link from one of a file's live names.
  ///
  /// - Parameter target: the new name; nil to check only the rights for the file.
  /// - Returns: false if all names of the file are in the trash.
  mutating func requireLinkable(_ file: InodeRecord, to target: ResolvedPath?) async throws(FilesystemError) -> Bool {
    let (attributes, parents): (AttributesPart, [FileID]) = (file.attributes.part, file.links.part.parents)
    var hasLiveName: Bool = false
    var refusal: FilesystemError = .permissionDenied
    for parent in Set(parents).sorted() {
      switch try await self.directory(parent, naming: file.fileID) {
      case .removed: break
      case .unknown: hasLiveName = true
      case .live(let way, let access, let keptNames):
        guard parents.count(where: { $0 == parent }) > keptNames[file.fileID, default: 0] else { continue }
        hasLiveName = true
        guard
          access.hasOwnerRights(for: attributes, self.caller)
            || access.permits(.write, by: attributes, for: self.caller)
        else { continue }
        guard let target, try await !self.mayLink(attributes, from: way, to: target) else { return true }
        refusal = .shareRefused(.otherNames(file: target.nameWithinHome?.description))
      }
    }
    if hasLiveName { throw refusal }
    return false
  }

  private func mayLink(
    _ file: AttributesPart, from way: [FileID], to target: ResolvedPath
  ) async throws(FilesystemError) -> Bool {
    var edit: Edit = Edit(self.core, caller: self.caller)
    guard let crossing = try await ShareCrossing.between(way, target.directories, isBinding: false, &edit),
      try await !self.core.ownsRootDirectory(self.caller)
    else { return true }
    guard let person = self.caller.path else { return false }
    return crossing.allowsOtherNames(by: person) && (!crossing.needsConsent || file.rules.owner == person)
  }

  private mutating func directory(_ id: FileID, naming file: FileID) async throws(FilesystemError) -> Directory {
    if let known = self.directories[id] { return known }
    var directory: Directory = .unknown
    do throws(FilesystemError) { directory = try await self.read(id, naming: file) } catch {
      switch error {
      case .permissionDenied, .noKey, .redirected, .invalidPath: break
      default: throw error
      }
    }
    self.directories[id] = directory
    return directory
  }

  private func read(_ id: FileID, naming file: FileID) async throws(FilesystemError) -> Directory {
    guard let path = try await self.core.currentPathBelowHome(of: file, in: id) else { return .unknown }
    if path.components.dropLast().contains(where: \.isInTrash) { return .removed }
    let place: ResolvedPath = try await self.core.resolvedPath(
      of: path, for: .principal(self.core.identity.path), follow: false)
    guard let directory = place.parentWithinHome, directory.fileID == id,
      let items = try await self.core.newestEntries(in: directory, where: { $0.name.isInTrash })
    else { throw .keyOutdated(id) }
    let above: PathAccess = try await self.core.accessAboveHome(for: self.caller)
    return .live(
      way: place.directories,
      access: await StandIn(self.core, for: self.caller).entering(place.wayRecords, from: above),
      keptNames: Dictionary(items.map { ($0.fileID, 1) }, uniquingKeysWith: +))
  }
}
