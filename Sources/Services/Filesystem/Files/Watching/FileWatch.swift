// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// A watched path that does not lead to a directory. The watch continues when the file is replaced or removed, and
/// reports the next file at this path.
struct FileWatch: Sendable {
  private let filesystem: Filesystem
  private let path: TreePath
  private let caller: CallerIdentity
  /// The file that was reported last; nil while the path leads to no file.
  private var known: (file: FileID, type: FileType, version: Version)?
  /// The directory that contains the file's name.
  private var parent: FileID?
  /// The symbolic links on the path.
  private(set) var links: [FileID] = []

  init(_ path: TreePath, for caller: CallerIdentity, in filesystem: Filesystem) {
    self.filesystem = filesystem
    self.path = path
    self.caller = caller
  }

  func covers(_ file: FileID) -> Bool { file == self.known?.file || file == self.parent }

  var isAbsent: Bool { self.known == nil }

  /// The type of the file that was reported last.
  var type: FileType { self.known?.type ?? .file }

  /// The id of the file that was reported last. Released clients need an id in each event, so an absent file gets the
  /// superblock's, which no file has.
  var fileID: FileID { self.known?.file ?? FileID(generation: .root, inode: .superblock) }

  var target: WatchTarget {
    guard let known else { return .absent }
    let isInOwnLog: Bool = known.file.generation == self.filesystem.sectors.generation
    return .file(known.file, version: isInOwnLog ? .absent : known.version)
  }

  /// Whether an error of a lookup means that the path leads to no file.
  static func meansAbsence(_ error: FilesystemError) -> Bool { [.notFound, .notDirectory, .loop].contains(error) }

  /// Finds the file.
  mutating func load(allowsAbsence: Bool) async throws(FilesystemError) {
    do throws(FilesystemError) {
      let (place, _, known, _) = try await self.filesystem.resolveExistingFile(
        self.path, for: self.caller, follow: true, needsMember: true)
      try self.filesystem.requirePermission([], of: known.record, at: place, for: self.caller)
      (self.parent, self.links) = (place.parentWithinHome?.fileID, place.links)
      self.known = (known.record.fileID, known.record.attributes.part.type, known.record.version)
    } catch {
      guard allowsAbsence, Self.meansAbsence(error) else { throw error }
      self.known = nil
      // Without the parent, only the periodic check of the path finds a new file.
      let place: ResolvedPath? = try? await self.filesystem.resolvedPath(
        of: self.path, for: self.caller, follow: true, needsMember: true)
      self.parent = place?.parentWithinHome?.fileID ?? self.parent
      self.links = place?.links ?? self.links
    }
  }

  /// The event for a caller that knows another target of a file's watch.
  func event(replacing former: WatchTarget) -> WatchEvent {
    let kind: WatchEvent.Kind = self.known == nil ? .removed : former == .absent ? .created : .changed
    return WatchEvent(kind, self.path, self.fileID, self.type, self.known?.version)
  }

  /// Reads the file again, and reports how it has changed.
  ///
  /// - Parameter changes: when a caller continues an earlier watch: the changes since then, which were made before
  ///   ``load(allowsAbsence:)``.
  /// - Throws: `permissionDenied` when the caller may no longer know about the file.
  mutating func events(resuming changes: [ChangedInode] = []) async throws(FilesystemError) -> [WatchEvent] {
    let former = self.known
    try await self.load(allowsAbsence: true)
    guard let known else { return former.map { [WatchEvent(.removed, self.path, $0.file, $0.type)] } ?? [] }
    func event(_ kind: WatchEvent.Kind) -> WatchEvent {
      WatchEvent(kind, self.path, known.file, known.type, known.version)
    }
    guard let former else { return [event(.created)] }
    guard former.file == known.file else { return [event(.changed)] }
    var firstVersion = former.version.next
    if let change = changes.first(where: { $0.fileID == known.file }) {
      firstVersion = min(firstVersion, change.firstVersion)
    }
    guard known.version >= firstVersion, let record = try await self.filesystem.newestRecord(known.file) else {
      return []
    }
    var events: [WatchEvent] = []
    if record.content.part.version >= firstVersion { events.append(event(.changed)) }
    if record.attributes.part.version >= firstVersion { events.append(event(.attributesChanged)) }
    return events
  }
}
