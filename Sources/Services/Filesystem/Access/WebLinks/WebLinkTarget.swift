// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The files along a path, as the root cluster finds them in all clusters. Symbolic links and the trash end the path.
struct WebLinkTarget: Sendable {
  private let depth: Int
  /// The records from the root directory down, as far as they were found.
  private var records: [InodeRecord] = []
  /// The reason why the path ends early. Only for callers that may look into the last directory.
  private(set) var failure: FilesystemError?

  init(_ path: TreePath, in core: Filesystem) async {
    self.depth = path.depth
    do throws(FilesystemError) {
      try await core.retryingPathLookup { () throws(FilesystemError) -> Void? in try await self.walk(path, in: core) }
    } catch {
      self.failure = error
    }
  }

  /// Returns nil when a file on the way was removed or replaced meanwhile.
  private mutating func walk(_ path: TreePath, in core: Filesystem) async throws(FilesystemError) -> Void? {
    var state: InodeState = core.homeDirectory
    guard var record = try await core.newestVersion(state)?.record else { return nil }
    self.records = [record]
    for (depth, name) in path.components.enumerated() {
      guard state.type == .directory, !name.isInTrash else { throw .notFound }
      if let generation = record.attributes.part.servedByGeneration, depth > 0, let home = path.prefix(depth: depth) {
        core.volumes.note(generation, serving: home, record.fileID)
      }
      guard let found = try await core.newestEntry(name, in: state) else { return nil }
      guard let entry = found.entry else { throw .notFound }
      guard entry.type != .symbolicLink else { throw .wrongType }
      let next: InodeState = try await core.state(of: entry)
      guard next.key != nil || entry.type != .directory else { throw .noKey(entry.fileID) }
      // The file must confirm its directory. Otherwise the processes of one cluster could lead a link into another.
      guard let known = try await core.newestVersion(next), case let links = known.record.links.part,
        links.parents.contains(state.fileID) || links.pending?.directory == state.fileID
      else {
        try await core.requireEntryRemoved(entry, from: state)
        return nil
      }
      (state, record) = (next, known.record)
      self.records.append(record)
    }
    return ()
  }

  /// The file at the path.
  var file: InodeRecord? { self.failure == nil ? self.records.last : nil }

  /// The file at the path, or its directory if only the file is missing.
  private var fileOrDirectory: InodeRecord? { self.records.count >= self.depth ? self.records.last : nil }

  /// The failure, if it leaves open whether a link leads to the file.
  var outage: FilesystemError? {
    switch self.failure {
    case .notFound?, .wrongType?, .noKey?: nil
    default: self.failure
    }
  }

  /// Identifies the directory at a depth, or the directory of the file there. Unlike a file id, it survives a drain.
  /// Nil if the file there is missing, or of the other type.
  func folderID(depth: Int, isDirectory: Bool) -> [UInt8]? {
    guard self.records.dropFirst(depth).first?.attributes.part.type == (isDirectory ? .directory : .file) else {
      return nil
    }
    return self.records.prefix(isDirectory ? depth + 1 : depth).last?.content.part.stableContentID
  }

  /// The last time when a directory down to a depth went to the trash, in nanoseconds since 1970 UTC; 0 for never.
  func lastRemoval(depth: Int) -> Int64 {
    self.records.prefix(depth + 1).filter { $0.attributes.part.type == .directory }.map(\.links.part.lineage).max() ?? 0
  }

  /// Whether the path enters a share below a depth. Automatic shares do not count: their people were not chosen.
  func entersShare(below depth: Int) -> Bool {
    self.records.dropFirst(depth + 1).contains { $0.attributes.part.share?.isAutomatic == false }
  }

  /// Whether a person has a permission for ``fileOrDirectory``.
  func permits(_ wanted: Permission, _ person: TreePath) -> Bool {
    guard let last = self.fileOrDirectory else { return false }
    return self.access(of: person).permits(wanted, by: last.attributes.part, for: .principal(person))
  }

  /// Whether a person has an owner's rights for ``fileOrDirectory``.
  func isManaged(by person: TreePath) -> Bool {
    guard let last = self.fileOrDirectory else { return false }
    return self.access(of: person).hasOwnerRights(for: last.attributes.part, .principal(person))
  }

  /// The file at the path, if a link of this person may open it.
  func readableFile(for person: TreePath) throws(FilesystemError) -> InodeRecord {
    guard let file else {
      let isOpen: Bool = self.access(of: person, entersLast: true).isOpen
      throw isOpen ? self.failure ?? .notFound : .permissionDenied
    }
    guard self.permits(.read, person) else { throw .permissionDenied }
    guard [.file, .directory].contains(file.attributes.part.type) else { throw .wrongType }
    return file
  }

  private func access(of person: TreePath, entersLast: Bool = false) -> PathAccess {
    self.records.dropLast(entersLast ? 0 : 1).reduce(.start) { access, record in
      // A login reads for the link, and logins have no keys.
      var directory: AttributesPart = record.attributes.part
      directory.readcaps = []
      return access.entering(directory, for: .principal(person))
    }
  }
}
