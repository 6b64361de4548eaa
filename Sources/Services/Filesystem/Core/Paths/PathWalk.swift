// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The directories from a process's home to the current position of a path lookup.
struct PathWalk: Sendable {
  private(set) var directories: [InodeState] = []
  /// Findings about each directory.
  private var findings: [DirectoryFindings] = []
  private(set) var position: PathWalker
  /// Whether a redirect was put off until after the last "..", which its path cannot contain.
  var hasDeferredRedirect: Bool = false
  private let homeDirectory: InodeState
  /// Whether the path may be longer than a `TreePath` normally allows.
  private let allowsLongPaths: Bool

  private struct DirectoryFindings: Sendable {
    /// Whether the key in the entry that led to the directory is compromised.
    var isCompromised = false
    /// Whether the caller has the key of this directory, or of one above it.
    var isReadable = false
    /// Nil until the directory's permissions were checked.
    var record: InodeRecord?
    var isInTrash: Bool = false
    var isShared: Bool { self.record?.attributes.part.share != nil }
    /// The caller's access by the directories above this one.
    var access: PathAccess
  }

  /// - Parameters:
  ///   - access: the caller's access by the directories above the home.
  ///   - isUnlimited: whether the path may be longer than a `TreePath` normally allows.
  init(_ path: TreePath, root: InodeState, home: TreePath, access: PathAccess, isUnlimited: Bool = false) {
    self.allowsLongPaths = isUnlimited
    self.homeDirectory = root
    self.position = PathWalker(path, from: home)
    self.findings.reserveCapacity(self.position.names.count)
    self.findings.append(DirectoryFindings(access: access))
    self.directories.reserveCapacity(self.position.names.count)
    self.directories.append(root)
  }

  /// The names from the domain's root to the last directory. Symbolic links are resolved.
  var walkedComponents: [PathComponent] { self.position.directory }

  /// The current directory.
  var directory: InodeState { self.directories.last ?? self.homeDirectory }

  /// Whether the caller has the key of the last directory, or of one above it.
  var callerHoldsKey: Bool { self.findings.last?.isReadable ?? false }

  /// The caller's access by the directories before the last one.
  var accessToDirectory: PathAccess { self.findings.last?.access ?? .unknown }

  /// Records that the caller has the key of the last directory.
  mutating func setCallerHoldsKey() {
    if !self.findings.isEmpty { self.findings[self.findings.count - 1].isReadable = true }
  }

  var records: [InodeRecord] {
    var records: [InodeRecord] = []
    records.reserveCapacity(self.findings.count)
    for finding in self.findings { if let record = finding.record { records.append(record) } }
    return records
  }

  /// Whether the last directory, or one above it, was removed.
  var isInTrash: Bool { self.findings.last?.isInTrash ?? false }

  /// Stores the record of the last directory.
  mutating func setRecord(_ record: InodeRecord) {
    if !self.findings.isEmpty { self.findings[self.findings.count - 1].record = record }
  }

  /// The location of the files in the last directory; nil outside shared folders.
  func shareLocation(_ access: PathAccess) -> ShareLocation? {
    guard access.share != nil else { return nil }
    let folder: InodeState = self.directories[self.findings.lastIndex(where: \.isShared) ?? 0]
    return ShareLocation(directory: self.directory.fileID, folder: folder.fileID)
  }

  /// The first entry below the home whose key is compromised.
  var firstCompromisedEntry: CompromisedEntry? {
    guard let index = self.findings.firstIndex(where: \.isCompromised), index > 0 else { return nil }
    return CompromisedEntry(
      directory: self.directories[index - 1], name: Array(self.walkedComponents.suffix(self.position.depth))[index - 1])
  }

  /// - Parameter access: the caller's access by the directories so far.
  mutating func enter(_ directory: InodeState, _ entry: DirectoryEntry, isCompromised: Bool, access: PathAccess) {
    // The entry of a cut-off directory has no key, so the key of its parent does not open it.
    let isReadable = self.callerHoldsKey && entry.key != nil
    let isInTrash: Bool = self.isInTrash || entry.name.isInTrash
    self.findings.append(
      DirectoryFindings(isCompromised: isCompromised, isReadable: isReadable, isInTrash: isInTrash, access: access))
    self.directories.append(directory)
    self.position.enter()
  }

  /// Follows a symbolic link in the last directory or, without a target, the next "..".
  ///
  /// - Returns: the path that this leads to, if it lies outside the home.
  mutating func follow(_ target: [UInt8]?) throws(FilesystemError) -> [PathComponent]? {
    do throws(PathWalker.Failure) {
      if let target { try self.position.follow(target) } else { try self.position.ascend() }
    } catch {
      switch error {
      case .outside(let path): return path
      case .invalidName(let error): throw .invalidPath(error)
      case .notDirectory: throw .notDirectory
      case .loop: throw .loop
      }
    }
    if !self.position.willAscend, exchange(&self.hasDeferredRedirect, with: false) { self.position.rewind() }
    self.directories.removeLast(self.directories.count - 1 - self.position.depth)
    self.findings.removeLast(self.findings.count - self.directories.count)
    return nil
  }

  /// The path of the last directory, or of a name in it.
  func path(_ name: PathComponent? = nil) throws(FilesystemError) -> TreePath {
    let path: TreePath = TreePath(found: self.walkedComponents, then: name)
    guard self.allowsLongPaths || path.bytes.count <= TreePath.byteCountMax else { throw .invalidPath(.pathTooLong) }
    return path
  }
}
