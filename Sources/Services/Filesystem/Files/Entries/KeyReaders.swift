// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Compares the principals whose keys open two directories.
///
/// The key of a directory opens everything below it, regardless of the modes. So moving or linking a file into such a
/// directory may let principals read the file although its mode forbids that.
enum KeyReaders {
  /// Requires that a new parent directory does not let more principals read a file than its mode allows.
  ///
  /// - Parameters:
  ///   - present: the directories from the home to the file's present parent.
  ///   - new: the directories from the home to the new parent.
  ///   - access: the access in the present parent. In a share, roles count instead of the mode.
  ///   - isAccepted: whether the caller accepts more readers. This counts only for the file's owner and the owner of
  ///     the root directory. For a directory it counts only for the latter, because other owners' files in it would
  ///     become readable, too.
  ///   - share: a share whose people can read the file, and everything in it, at the new place even without keys.
  /// - Throws: `moreReaders`.
  static func requireNoMoreReaders(
    of file: FileID, from present: [FileID], to new: [FileID], _ access: PathAccess, isAccepted: Bool,
    besides share: Share? = nil, _ edit: inout Edit
  ) async throws(FilesystemError) {
    guard present != new, let caller = edit.caller.path else { return }
    let gained = try await Self.readcapHolders(of: Filesystem.unsharedAncestors(new, for: present), &edit)
    let lost = try await Self.readcapHolders(of: Filesystem.unsharedAncestors(present, for: new), &edit)
    var readers = gained.readers.subtracting(lost.readers)
    // Read the directories that both paths share only if they matter, because another cluster may store them.
    if !readers.isEmpty || gained.isOpen && !lost.isOpen {
      let common = Array(new.prefix(new.count - Filesystem.unsharedAncestors(new, for: present).count))
      let above = try await Self.readcapHolders(of: common, &edit).readers
      if lost.isOpen {
        readers.subtract(above)
      } else if gained.isOpen {
        readers.formUnion(above.subtracting(lost.readers))
      }
    }
    guard !readers.isEmpty, let attributes = try await edit.draft(file).currentAttributes else { return }
    for reader in readers.sorted() {
      var person: TreePath = reader
      if DeviceClaim.possiblePerson(of: reader) != nil {
        person = await edit.filesystem.credential(of: reader)?.device?.person ?? reader
      }
      let isFile: Bool = attributes.type != .directory
      let ignoresKey: Bool = isFile && access.share != nil && person == attributes.rules.owner
      // Principals who may read the file anyway are not new readers.
      if !ignoresKey && attributes.readcapHolders.contains(reader) || share?.role(of: .principal(person)) != nil
        || isFile && (access.share == nil ? .open : access).permits(.read, by: attributes, for: .principal(person))
      {
        readers.remove(reader)
      }
    }
    guard !readers.isEmpty else { return }
    let ownsDomain = try await edit.filesystem.ownsRootDirectory(edit.caller)
    let ownsFile = attributes.type != .directory && attributes.rules.owner == caller
    if ownsDomain || ownsFile {
      // A process that serves the new directory needs the key, and the caller knows that.
      readers = readers.filter { !Self.isProcess($0, edit) }
      if isAccepted || readers.isEmpty { return }
    }
    throw .moreReaders(readers.sorted())
  }

  /// Whether a key that opens the last directory of one way may fail to open that of another way.
  static func losesKeyHolders(from old: [FileID], to new: [FileID], _ edit: inout Edit) async throws(FilesystemError)
    -> Bool
  {
    for file in Filesystem.unsharedAncestors(new, for: old)
    where try await edit.originalRecord(file)?.attributes.part.isCutOff == true { return true }
    return try await Self.anyHasReadcaps(Filesystem.unsharedAncestors(old, for: new), &edit)
  }

  /// Whether any of these directories has readcaps.
  static func anyHasReadcaps(_ directories: [FileID], _ edit: inout Edit) async throws(FilesystemError) -> Bool {
    for file in directories {
      guard let record = try await edit.originalRecord(file) else { throw .contended }
      if !record.attributes.part.readcaps.isEmpty { return true }
    }
    return false
  }

  /// Finds the principals who can read the last of several nested directories.
  ///
  /// - Returns: `readers` are those with a readcap for one of the directories. `isOpen` says whether the key of the
  ///   directory above them opens the last one, too.
  private static func readcapHolders(
    of directories: [FileID], _ edit: inout Edit
  ) async throws(FilesystemError) -> (readers: Set<TreePath>, isOpen: Bool) {
    var readers: Set<TreePath> = []
    for directory in directories.reversed() {
      guard let record = try await edit.originalRecord(directory) else { throw .contended }
      readers.formUnion(record.attributes.part.readcaps.map(\.principal))
      if record.attributes.part.isCutOff { return (readers, false) }
    }
    return (readers, true)
  }

  /// Whether a process has this path, as far as this cluster knows.
  private static func isProcess(_ path: TreePath, _ edit: Edit) -> Bool {
    edit.filesystem.role.storedCredential(at: path)?.claims.services.isEmpty == false
  }
}
