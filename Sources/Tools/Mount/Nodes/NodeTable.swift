// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
package import FUSE
private import Glibc
package import Trust

/// Maps the kernel's node numbers to files of the domain. Each number stands for one file under all of its names, for
/// as long as the kernel remembers it.
///
/// The domain finds a file by its id, or by a name in the directory with an id. Requests also contain the path, which
/// saves a search. So the table stores where each file was last seen. Other clients rename files, too:
/// callers that find another file at a path must report it here.
package struct NodeTable: Sendable {
  /// A name in a directory.
  package struct EntryName: Hashable, Sendable {
    package let directory: FUSENode
    package let name: PathComponent

    package init(_ directory: FUSENode, _ name: PathComponent) {
      self.directory = directory
      self.name = name
    }
  }

  /// The contents of a file in the kernel's cache.
  private enum CachedPages {
    case nothing
    /// Contents of one version, complete up to this offset.
    case version(VersionStamp, byteCount: UInt64)
    /// Contents of several versions, or written by programs.
    case mixed
  }

  private struct Node {
    var file: FileID
    /// Whether this is a directory, which has only one name.
    let isDirectory: Bool
    /// When the file was created; nil until it is stored.
    var created: Timestamp?
    var kernelSize: KernelFileSize
    /// Where the file was seen, the latest place first. Empty if its names are gone or unknown.
    var knownNames: [EntryName] = []
    /// The path of the file when its last known name was removed.
    var formerPath: TreePath?
    /// The size at the last lookup.
    var byteCount: UInt64 = 0
    /// The mode that the kernel has, as in `st_mode`.
    var mode: UInt32 = 0
    /// The target of a symbolic link, as shown here. It never changes.
    var linkTarget: [UInt8]?
    /// The attributes of a directory in the last answer.
    var directoryAttributes: FUSEAttributes?
    var pages = CachedPages.nothing
    /// The numbers of the last drop of pages that has begun, and of the last that is known to be complete.
    var pageDrops: (begun: UInt64, completed: UInt64) = (0, 0)
    /// The end of the contents that the kernel was given, or that programs have written. In a page that reaches
    /// further, the rest is only padding. Nil if the kernel never got contents.
    var cachedContentEndOffset: UInt64?
    /// Number of lookups of this node that the kernel has not taken back.
    var lookupCount: UInt64 = 0
    /// Number of known names of other nodes in this directory.
    var childCount = 0

    mutating func replace(_ place: EntryName, with other: EntryName) {
      if let index = self.knownNames.firstIndex(of: place) { self.knownNames[index] = other }
    }
  }

  private let mountedDirectory: TreePath
  private var nodes: [FUSENode: Node] = [:]
  private var nodesByFile: [FileID: FUSENode] = [:]
  private var nodesByName: [EntryName: FUSENode] = [:]
  /// The inode numbers that differ from those of the ids. They are only exchanged, so they stay unique.
  private var inodeNumbers: [FileID: UInt64] = [:]
  private var lastNumber = FUSENode.root.rawValue

  /// - Parameter root: the mounted directory.
  package init(root: TreePath) {
    self.mountedDirectory = root
  }

  /// Number of nodes, without the root.
  package var count: Int { self.nodes.count }

  /// The file of a node; nil for the root, which is identified by its path, and for forgotten nodes.
  package func file(_ node: FUSENode) -> FileID? { self.nodes[node]?.file }

  package func isDirectory(_ node: FUSENode) -> Bool { node == .root || self.nodes[node]?.isDirectory ?? false }

  /// The size of a file at the last lookup.
  package func lastKnownByteCount(of node: FUSENode) -> UInt64? { self.nodes[node]?.byteCount }

  /// The target of a symbolic link, as shown here, if known.
  package func linkTarget(of file: FileID) -> [UInt8]? {
    self.nodesByFile[file].flatMap { self.nodes[$0]?.linkTarget }
  }

  /// The target of exactly this link, not of an earlier one with its id.
  func linkTarget(of info: FileInfo) -> [UInt8]? {
    self.nodesByFile[info.id].flatMap { self.nodes[$0]?.created == info.created ? self.nodes[$0]?.linkTarget : nil }
  }

  package func node(of file: FileID) -> FUSENode? { self.nodesByFile[file] }

  package func node(at place: EntryName) -> FUSENode? { self.nodesByName[place] }

  /// Where a file was last seen; nil for the root, and if its names are gone.
  package func entryName(of node: FUSENode) -> EntryName? { self.nodes[node]?.knownNames.first }

  /// The path of a file, by the place where it was last seen.
  ///
  /// - Throws: `MountErrno` with ESTALE if the file has no name any more. Another file may have it, so the kernel
  ///   looks up the name again. Or with ENAMETOOLONG.
  package func path(of node: FUSENode) throws(MountErrno) -> TreePath {
    var names: [PathComponent] = []
    var (node, byteCount) = (node, 0)
    while node != .root {
      guard let place = self.nodes[node]?.knownNames.first else { throw MountErrno(ESTALE) }
      names.append(place.name)
      byteCount += place.name.bytes.count + 1
      // This also ends a cycle, which can appear when other clients have moved directories.
      guard byteCount <= TreePath.byteCountMax else { throw MountErrno(ENAMETOOLONG) }
      node = place.directory
    }
    if names.isEmpty { return self.mountedDirectory }
    do { return try TreePath(self.mountedDirectory.components + names.reversed()) } catch { throw MountErrno(error) }
  }

  /// The path of a name in a directory.
  package func path(of place: EntryName) throws(MountErrno) -> TreePath {
    let directory = try self.path(of: place.directory)
    do { return try directory.appending(place.name) } catch { throw MountErrno(error) }
  }

  /// The `PathAndFileID` by which the domain finds a file. The root is identified by its path.
  ///
  /// - Throws: `MountErrno` with ESTALE for a forgotten node.
  package func fileReference(of node: FUSENode) throws(MountErrno) -> PathAndFileID {
    if node == .root { return PathAndFileID(self.mountedDirectory) }
    let (file, path, isLost) = try self.lastKnownPath(of: node)
    return PathAndFileID(path, .init(file), isLost: isLost)
  }

  /// The `PathAndFileID` by which the domain finds a name in a directory.
  package func fileReference(of place: EntryName) throws(MountErrno) -> PathAndFileID {
    if place.directory == .root { return PathAndFileID(try self.path(of: place)) }
    let (directory, path, isLost) = try self.lastKnownPath(of: place.directory)
    let known = PathAndFileID.KnownFileID(directory, name: place.name)
    if !isLost, let whole = try? path.appending(place.name) { return PathAndFileID(whole, known) }
    return PathAndFileID(path, known, isLost: true)
  }

  /// The path of a file. If that is unknown or too long, `isLost` is true, and the path a former one or an ancestor's.
  private func lastKnownPath(of node: FUSENode) throws(MountErrno) -> (FileID, TreePath, isLost: Bool) {
    guard let file = self.nodes[node]?.file, !self.isRetired(node) else { throw MountErrno(ESTALE) }
    var names: [PathComponent] = []
    var (next, base, isLost) = (node, self.mountedDirectory, false)
    while next != .root {
      guard let present = self.nodes[next], names.count < TreePath.byteCountMax / 2 else {
        // Directories that other clients have moved can seem to contain each other.
        return (file, self.mountedDirectory, true)
      }
      guard let place = present.knownNames.first else {
        (base, isLost) = (present.formerPath ?? self.mountedDirectory, true)
        break
      }
      names.append(place.name)
      next = place.directory
    }
    var path = base
    for name in names.reversed() {
      guard let longer = try? path.appending(name) else { return (file, path, true) }
      path = longer
    }
    return (file, path, isLost)
  }

  /// Notes that the kernel is told about a file at a place. Returns the file's number.
  package mutating func registerLookup(
    _ file: FileID, isDirectory: Bool, mode: UInt32 = 0, byteCount: UInt64 = 0,
    linkTarget: [UInt8]? = nil, at place: EntryName
  ) -> FUSENode {
    if let known = self.nodesByName[place], self.nodes[known]?.file != file { self.removeName(place) }
    let node: FUSENode
    if let known = self.nodesByFile[file] {
      node = known
    } else {
      self.lastNumber += 1
      node = FUSENode(rawValue: self.lastNumber)
      self.nodes[node] = Node(file: file, isDirectory: isDirectory, kernelSize: KernelFileSize(byteCount))
      self.nodesByFile[file] = node
    }
    self.nodes[node]?.lookupCount += 1
    self.nodes[node]?.byteCount = byteCount
    self.nodes[node]?.mode = mode
    if let linkTarget { self.nodes[node]?.linkTarget = linkTarget }
    self.add(place, to: node)
    return node
  }

  /// Notes that the kernel is told again about the file that it knows by a name; nil if it does not know the name.
  package mutating func registerRepeatedLookup(at place: EntryName) -> (
    node: FUSENode, mode: UInt32, byteCount: UInt64
  )? {
    guard let node = self.nodesByName[place], let known = self.nodes[node], known.lookupCount > 0 else { return nil }
    self.retain(node)
    return (node, known.mode, known.byteCount)
  }

  /// Notes attributes that the kernel gets in an answer.
  mutating func recordAttributes(_ attributes: FUSEAttributes, of node: FUSENode) {
    self.nodes[node]?.kernelSize.recordAnswer(attributes.size)
    if self.isDirectory(node) { self.nodes[node]?.directoryAttributes = attributes }
  }

  func lastAttributes(ofDirectory node: FUSENode) -> FUSEAttributes? { self.nodes[node]?.directoryAttributes }

  /// Notes that the kernel is told again about a directory at the same place. Returns its former attributes; nil if the
  /// directory was not looked up there before.
  mutating func registerRepeatedLookup(ofDirectory id: FileID, at place: EntryName) -> (FUSENode, FUSEAttributes)? {
    guard let node = self.nodesByName[place], self.nodes[node]?.file == id,
      let attributes = self.nodes[node]?.directoryAttributes
    else { return nil }
    self.retain(node)
    return (node, attributes)
  }

  private mutating func add(_ place: EntryName, to node: FUSENode) {
    guard let present = self.nodes[node], present.knownNames.first != place else { return }
    let former = present.knownNames
    // Count the new place before removing others, which may be the last reason to keep the directory.
    if !former.contains(place) { self.nodes[place.directory]?.childCount += 1 }
    let kept = present.isDirectory ? [] : former.filter { $0 != place }.prefix(MountLimits.knownNamesPerFileMax - 1)
    self.nodes[node]?.knownNames = [place] + kept
    self.nodes[node]?.formerPath = nil
    self.nodesByName[place] = node
    for other in former where other != place && !kept.contains(other) { self.forgetName(other) }
  }

  /// Notes that a name was removed, or leads to another file.
  package mutating func removeName(_ place: EntryName) {
    guard let node = self.nodesByName[place] else { return }
    let path = try? self.lastKnownPath(of: node).1
    self.nodes[node]?.knownNames.removeAll { $0 == place }
    if self.nodes[node]?.knownNames.isEmpty ?? false { self.nodes[node]?.formerPath = path }
    self.forgetName(place)
    self.freeIfUnused(node)
  }

  /// Notes a rename. A file that had the new name has lost it.
  package mutating func recordRename(_ place: EntryName, to newPlace: EntryName) {
    guard place != newPlace else { return }
    let node = self.nodesByName[place]
    // Both names lead to the same file, and renaming one to the other has no effect.
    if let node, node == self.nodesByName[newPlace] { return }
    self.removeName(newPlace)
    guard let node else { return }
    self.add(newPlace, to: node)
    self.removeName(place)
  }

  /// Notes that two names have exchanged their files.
  package mutating func recordExchange(_ place: EntryName, _ other: EntryName) {
    guard let node = self.nodesByName[place] else { return self.recordRename(other, to: place) }
    guard let otherNode = self.nodesByName[other] else { return self.recordRename(place, to: other) }
    guard node != otherNode else { return }
    // The number of names in each directory stays the same.
    self.nodes[node]?.replace(place, with: other)
    self.nodes[otherNode]?.replace(other, with: place)
    (self.nodesByName[place], self.nodesByName[other]) = (otherNode, node)
  }

  /// Whether a node has lookups that were not forgotten.
  func hasLookups(_ node: FUSENode) -> Bool { self.nodes[node]?.lookupCount ?? 0 > 0 }

  /// Keeps a node even if the kernel forgets it. Call ``forget(_:)`` to release it.
  package mutating func retain(_ node: FUSENode) { self.nodes[node]?.lookupCount += 1 }

  /// Subtracts lookups that the kernel has forgotten, and removes the node if it is unused then.
  package mutating func forget(_ forgotten: FUSEForgottenNode) {
    guard let count = self.nodes[forgotten.node]?.lookupCount else { return }
    self.nodes[forgotten.node]?.lookupCount = count - min(count, forgotten.lookupCount)
    self.freeIfUnused(forgotten.node)
  }

  // MARK: Replaced files

  /// The number that programs see in `st_ino`.
  func inodeNumber(of file: FileID) -> UInt64 { self.inodeNumbers[file] ?? file.inodeNumber }

  /// Gives a node and its inode number to the empty file that has taken its name.
  ///
  /// - Returns: false if that file has another node. It gets only the number then.
  mutating func replaceFile(of node: FUSENode, by file: FileID, at place: EntryName) -> Bool {
    guard let former = self.nodes[node]?.file, !self.isRetired(node) else { return false }
    if former == file { return true }
    if self.inodeNumbers.count + 2 <= MountLimits.exchangedInodeNumbersMax {
      let (shown, other): (UInt64, UInt64) = (self.inodeNumber(of: former), self.inodeNumber(of: file))
      self.inodeNumbers[file] = shown
      self.inodeNumbers[former] = other
    }
    guard self.nodesByFile[file] == nil else { return false }
    self.nodesByFile[former] = nil
    self.nodesByFile[file] = node
    self.nodes[node]?.file = file
    self.nodes[node]?.created = nil
    self.nodes[node]?.byteCount = 0
    // The versions of the two files cannot be compared.
    if self.hasPages(of: node) { self.nodes[node]?.pages = .mixed }
    // A concurrent request may have found that the former file has lost the name.
    if self.nodesByName[place] == nil, self.isDirectory(place.directory) { self.add(place, to: node) }
    return true
  }

  // MARK: Restores

  /// Retires the node with this id if it stands for another file: a restored cluster uses ids again.
  mutating func recordIdentity(_ info: FileInfo) {
    // The times of deferred and nameless files can be estimates.
    guard info.version > 0, info.linkCount > 0, let node = self.nodesByFile[info.id] else { return }
    if let created = self.nodes[node]?.created, created != info.created { return self.retire(node) }
    self.nodes[node]?.created = info.created
  }

  /// Makes requests for a node fail with ESTALE. The next lookup of its id gets a new node, with empty caches.
  mutating func retire(_ node: FUSENode) {
    guard let former = self.nodes[node], !self.isRetired(node) else { return }
    for place in former.knownNames { self.removeName(place) }
    self.nodesByFile[former.file] = nil
  }

  func isRetired(_ node: FUSENode) -> Bool { self.nodes[node].map { self.nodesByFile[$0.file] != node } ?? false }

  // MARK: The kernel's cache

  subscript(kernelSizeOf node: FUSENode) -> KernelFileSize {
    get { self.nodes[node]?.kernelSize ?? KernelFileSize(0) }
    set { self.nodes[node]?.kernelSize = newValue }
  }

  /// Whether the kernel has cached contents of a file, all of this version.
  package func hasPagesOfSingleVersion(of node: FUSENode, version: VersionStamp) -> Bool {
    if case .version(version, _)? = self.nodes[node]?.pages { true } else { false }
  }

  /// Whether the kernel has been given a whole file, and no contents of other versions.
  package func hasAllPages(of node: FUSENode, version: VersionStamp, byteCount: UInt64) -> Bool {
    if case .version(version, let known)? = self.nodes[node]?.pages { known >= byteCount } else { false }
  }

  /// Whether the kernel has cached contents of a file.
  package func hasPages(of node: FUSENode) -> Bool {
    switch self.nodes[node]?.pages {
    case nil, .nothing?: false
    case .version?, .mixed?: true
    }
  }

  /// Number of bytes of a write that the program has written, if the write comes from a page that was changed in
  /// memory. The kernel writes such a page up to the present end of the file. If the file was shorter when the page was
  /// read, the rest is zeros, and other machines may have written there since.
  package func byteCountWithoutPadding(of write: FUSEWrite, _ node: FUSENode) -> Int {
    guard write.isFromCache, let end = self.nodes[node]?.cachedContentEndOffset else { return write.bytes.count }
    return Int(min(UInt64(write.bytes.count), max(end, write.offset) - write.offset))
  }

  /// Notes that the kernel has contents of a file up to this offset.
  ///
  /// - Parameter isEnd: whether the file ends there.
  package mutating func recordCachedEnd(upTo offset: UInt64, isEnd: Bool = false, of node: FUSENode) {
    let known = self.nodes[node]?.cachedContentEndOffset
    self.nodes[node]?.cachedContentEndOffset = isEnd ? offset : max(known ?? 0, offset)
  }

  /// Notes that the kernel was given contents of one version; nil for contents that a program has written.
  package mutating func recordCachedContents(
    _ version: VersionStamp?, _ range: Range<UInt64> = 0..<0, of node: FUSENode
  ) {
    guard let version, !self.hasPages(of: node) || self.hasPagesOfSingleVersion(of: node, version: version) else {
      self.nodes[node]?.pages = .mixed
      return
    }
    var end: UInt64 = 0
    if case .version(_, let known)? = self.nodes[node]?.pages { end = known }
    if range.lowerBound <= end { end = max(end, range.upperBound) }
    self.nodes[node]?.pages = .version(version, byteCount: end)
  }

  /// Notes that the kernel is about to drop its cached contents. Returns the number of this drop.
  @discardableResult
  package mutating func recordDroppedPages(_ node: FUSENode) -> UInt64 {
    if self.hasPages(of: node) { self.nodes[node]?.pageDrops.begun += 1 }
    self.nodes[node]?.pages = .nothing
    return self.nodes[node]?.pageDrops.begun ?? 0
  }

  /// Notes that no program can see the pages from before a drop any more.
  mutating func recordCompletedDrop(_ number: UInt64, of node: FUSENode) {
    if let drops = self.nodes[node]?.pageDrops { self.nodes[node]?.pageDrops.completed = max(drops.completed, number) }
  }

  /// Whether programs may see contents of another version, including pages that the kernel is still dropping.
  func mayHavePages(of node: FUSENode, otherThan version: VersionStamp) -> Bool {
    if let drops = self.nodes[node]?.pageDrops, drops.completed < drops.begun { return true }
    return self.hasPages(of: node) && !self.hasPagesOfSingleVersion(of: node, version: version)
  }

  private mutating func forgetName(_ place: EntryName) {
    self.nodesByName[place] = nil
    self.nodes[place.directory]?.childCount -= 1
    self.freeIfUnused(place.directory)
  }

  /// Removes an unused node. A directory stays as long as a known path leads through it.
  private mutating func freeIfUnused(_ node: FUSENode) {
    guard let unused = self.nodes[node], unused.lookupCount == 0, unused.childCount == 0 else { return }
    self.nodes[node] = nil
    if self.nodesByFile[unused.file] == node { self.nodesByFile[unused.file] = nil }
    for place in unused.knownNames { self.forgetName(place) }
  }
}
