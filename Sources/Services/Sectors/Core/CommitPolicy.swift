// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Decides whether a committer may replace one record by another. The decision is made once, when a commit is accepted,
/// and uses the state stored at that time.
///
/// There are two kinds of committers:
/// - A *filesystem service* at or above the inode has already checked the permissions of its caller, and names that
///   caller in the parts that it signs.
/// - A *principal* acts for itself, with the permissions that a filesystem service would grant it, except for names.
///   Names are in the encrypted contents of directories, which this cluster cannot compare with inodes. So a principal
///   can change contents and attributes of existing files, within the rules of the inode and all directories above; and
///   it can create and remove its own inodes without a name.
struct CommitPolicy {
  enum CommitterRole: Sendable {
    /// A process with the service `filesystem`, at or above every inode of the commit.
    case filesystem
    /// Any other principal with a credential.
    case principal
  }

  private let identity: CallerIdentity
  private let committer: TreePath
  private let committerRole: CommitterRole
  /// The directory that the cluster serves.
  private let home: FileID
  /// The committer's directory, if its stored credential has the service `sector`.
  private let committerSectorHostDirectory: FileID?
  private let sectorSize: Int
  private let rights: PrincipalRights
  /// The directory at or below which the committer is a filesystem service.
  private let directoryServedByCommitter: FileID?

  /// The permissions of a principal for the inodes of a commit, according to the stored records.
  struct PrincipalRights: Sendable {
    /// The principal's access to each stored inode, by each of its names that is not frozen.
    var accesses: [FileID: [PathAccess]] = [:]
    /// Directories for which the principal may create inodes.
    var writable: Set<FileID> = []
    /// The principal's own inodes that have no name and no entries.
    var nameless: Set<FileID> = []
    /// The principal's credential file, if stored here.
    var credential: FileID?
  }

  /// - Parameters:
  ///   - committer: the identity to which the rules of files apply.
  ///   - home: the directory that the cluster serves.
  ///   - hostDirectory: the committer's directory, if its stored credential has the service `sector`.
  ///   - standing: the committer's permissions; ignored for a filesystem service.
  ///   - directory: the directory at or below which the committer is a filesystem service; nil for other committers.
  init(
    committer: VerifiedCredential, role: CommitterRole, home: FileID, hostDirectory: FileID?, sectorSize: Int,
    standing: PrincipalRights, directory: FileID?
  ) {
    self.identity = committer.identity
    self.committer = committer.actingPath
    self.committerRole = role
    self.home = home
    self.committerSectorHostDirectory = hostDirectory
    self.sectorSize = sectorSize
    self.rights = standing
    self.directoryServedByCommitter = directory
  }

  var isFilesystemService: Bool { self.committerRole == .filesystem }

  /// The parts of a record that a commit changes.
  struct ChangedParts: Equatable, Sendable {
    var content = false
    var attributes = false
    var links = false
  }

  /// Returns the changed parts after checking the rules that apply to every committer.
  func validatedChanges(from old: InodeRecord?, to new: InodeRecord) throws(SectorError) -> ChangedParts {
    var changed = ChangedParts()
    changed.content = old?.content != new.content
    changed.attributes = old?.attributes != new.attributes
    changed.links = old?.links != new.links
    let file = new.fileID
    guard changed != ChangedParts() || old?.credential != new.credential else {
      throw .invalidRecord(file, .contradiction("version"))
    }
    // A changed part must carry the new version, so that an old part cannot be restored.
    for (isChanged, version) in [
      (changed.content, new.content.part.version), (changed.attributes, new.attributes.part.version),
      (changed.links, new.links.part.version),
    ] where isChanged && version != new.version { throw .invalidRecord(file, .contradiction("version")) }
    guard new.content.part.sectorSize == self.sectorSize else {
      throw .invalidRecord(file, .contradiction("sector_size"))
    }
    // The next write would add sectors beside the inline content, and such a record cannot be read.
    if changed.content, new.attributes.part.type == .file, !new.content.part.inlineContent.isEmpty {
      throw .invalidRecord(file, .contradiction("inline_content"))
    }
    try Self.checkTypeAndLinks(of: new)
    try self.checkParentGenerations(of: new)
    if let old {
      guard old.attributes.part.type == new.attributes.part.type else {
        throw .invalidRecord(file, .contradiction("type"))
      }
      guard old.attributes.part.created == new.attributes.part.created else {
        throw .invalidRecord(file, .contradiction("created_ns"))
      }
      guard old.content.part.stableContentID == new.content.part.stableContentID else {
        throw .invalidRecord(file, .contradiction("content_id"))
      }
      guard new.content.part.keyEpoch >= old.content.part.keyEpoch else {
        throw .invalidRecord(file, .contradiction("key_epoch"))
      }
      if changed.content, new.content.part.unusedFencingToken < old.content.part.unusedFencingToken {
        throw .fenced(current: old.content.part.unusedFencingToken)
      }
      // A delegated directory must be taken back before it can be delegated again.
      if let served = old.attributes.part.servedByGeneration, let now = new.attributes.part.servedByGeneration,
        served != now
      {
        throw .invalidRecord(file, .contradiction("served_by_generation"))
      }
      // The mark of an inode that will be removed cannot be changed. A filesystem service can only clear it, when it
      // finds a name for the inode after all.
      if old.links.part.pending?.isCondemned == true, changed.links, new.links.part.pending != nil {
        throw .invalidRecord(file, .contradiction("pending"))
      }
    }
    return changed
  }

  /// Checks the size of the content against the inode's type: only files may be large.
  private static func checkContentSize(of record: InodeRecord) throws(SectorError) {
    let content = record.content.part
    let fits =
      switch record.attributes.part.type {
      case .file: true
      case .directory:
        content.inlineContent.isEmpty
          && content.size
            <= (content.directoryFormat == DirectoryTree.format
              ? RecordLimits.format2DirectoryByteCountMax : RecordLimits.format1DirectoryByteCountMax)
      // The record itself contains the link's target.
      case .symbolicLink:
        !content.inlineContent.isEmpty && content.size <= UInt64(RecordLimits.inlineContentByteCountMax)
      case .credential, .superblock: content.inlineContent.isEmpty && content.size == 0
      }
    guard fits else { throw .invalidRecord(record.fileID, .contradiction("size")) }
  }

  /// Checks the type of inodes with a fixed number, and how many names other inodes have.
  private static func checkTypeAndLinks(of record: InodeRecord) throws(SectorError) {
    let file = record.fileID
    let type = record.attributes.part.type
    guard (file.inode == .superblock) == (type == .superblock) else {
      throw .invalidRecord(file, .contradiction("type"))
    }
    try Self.checkContentSize(of: record)
    if file == .rootDirectory {
      guard type == .directory else { throw .invalidRecord(file, .contradiction("type")) }
    }
    let links = record.links.part
    if file.inode == .superblock || file == .rootDirectory {
      // Neither the superblock nor the root directory may be in another directory: the filesystem service of that
      // directory would control the whole cluster.
      guard links.parents.isEmpty, links.pending == nil else { throw .invalidRecord(file, .contradiction("parents")) }
      return
    }
    guard Int(links.count) == links.parents.count else { throw .invalidRecord(file, .contradiction("parents")) }
    switch type {
    case .directory, .credential:
      // Directories and credential files may have only one name. Otherwise the directories would not form a tree.
      guard links.parents.count <= 1 else { throw .invalidRecord(file, .contradiction("parents")) }
    case .file, .symbolicLink, .superblock: break
    }
  }

  /// The home is the only directory of another generation that may contain names for inodes stored here. This cluster
  /// cannot see these names. Credential files in the home belong to the parent cluster.
  private func checkParentGenerations(of record: InodeRecord) throws(SectorError) {
    for directory in Self.parentDirectories(of: record) where directory.generation != record.fileID.generation {
      guard directory == self.home, record.attributes.part.type != .credential else {
        throw .invalidRecord(record.fileID, .contradiction("parents"))
      }
    }
  }

  /// The generation to which this change delegates a directory; nil if it delegates none.
  static func delegatedGeneration(from old: InodeRecord?, to new: InodeRecord) -> Generation? {
    let generation = new.attributes.part.servedByGeneration
    return generation == old?.attributes.part.servedByGeneration ? nil : generation
  }

  /// The generation from which this change takes a directory back; nil if it takes none back.
  static func retiredGeneration(from old: InodeRecord?, to new: InodeRecord) -> Generation? {
    new.attributes.part.servedByGeneration == nil ? old?.attributes.part.servedByGeneration : nil
  }

  /// Allows a process with the service `sector` to delegate its own directory to a new cluster, and to change nothing
  /// else with that commit.
  private func authorizeDelegation(
    _ generation: Generation, _ changed: ChangedParts, from old: InodeRecord?, to new: InodeRecord
  ) throws(SectorError) {
    guard let old, new.fileID == self.committerSectorHostDirectory, new.fileID != self.home,
      changed == ChangedParts(attributes: true), old.credential == new.credential
    else { throw .permissionDenied }
    guard old.attributes.part.type == .directory, generation > .root, generation != new.fileID.generation else {
      throw .invalidRecord(new.fileID, .contradiction("served_by_generation"))
    }
    var expected = old.attributes.part
    expected.version = new.attributes.part.version
    expected.changed = new.attributes.part.changed
    expected.servedByGeneration = generation
    expected.actingFor = nil
    guard new.attributes.part == expected else { throw .permissionDenied }
  }

  /// Throws unless the committer may make this change.
  func authorize(_ changed: ChangedParts, from old: InodeRecord?, to new: InodeRecord) throws(SectorError) {
    if let generation = Self.delegatedGeneration(from: old, to: new) {
      return try self.authorizeDelegation(generation, changed, from: old, to: new)
    }
    // The filesystem service of a delegated directory alone cannot return it to the parent cluster: a service above
    // must have copied its contents first.
    if Self.retiredGeneration(from: old, to: new) != nil,
      self.committerRole != .filesystem || self.directoryServedByCommitter == new.fileID
    {
      throw .permissionDenied
    }
    if self.committerRole == .filesystem { return }
    // Only a filesystem service may act for another principal.
    let actors: [TreePath?] = [
      changed.content ? new.content.part.actingFor : nil, changed.attributes ? new.attributes.part.actingFor : nil,
      changed.links ? new.links.part.actingFor : nil,
    ]
    guard actors.allSatisfy({ $0 == nil }) else { throw .permissionDenied }
    switch new.attributes.part.type {
    case .file, .directory, .symbolicLink: break
    case .credential:
      // A process may publish its own addresses. `checkCredential` checks them.
      guard old != nil, changed == ChangedParts() else { throw .permissionDenied }
    case .superblock:
      // Only a member of the cluster may create the superblock, and the superblock never changes.
      guard old == nil, self.committerSectorHostDirectory == self.home else { throw .permissionDenied }
      return
    }
    guard let old else { return try self.authorizeCreation(new) }
    // This cluster cannot read directories, so it cannot check the names that a principal claims.
    guard !changed.links else { throw .permissionDenied }
    if changed.content { try self.authorizeContent(from: old, to: new) }
    if changed.attributes { try self.authorizeAttributes(from: old.attributes.part, to: new.attributes.part) }
  }

  private func authorizeContent(from old: InodeRecord, to new: InodeRecord) throws(SectorError) {
    // The target of a symbolic link never changes.
    guard old.attributes.part.type == .file, self.permits(.write, old) else { throw .permissionDenied }
    // A new key needs a new directory entry, which only a filesystem service can write.
    guard old.content.part.keyEpoch == new.content.part.keyEpoch else { throw .permissionDenied }
  }

  private func authorizeAttributes(from old: AttributesPart, to new: AttributesPart) throws(SectorError) {
    guard self.hasOwnerRights(for: old), new.rules.owner == old.rules.owner, new.share == old.share,
      new.servedByGeneration == old.servedByGeneration, new.isCutOff == old.isCutOff, new.isHeld == old.isHeld
    else { throw .permissionDenied }
    // The sealed attributes may close an item in the trash to the manager of a later share.
    guard old.rules.owner == self.committer || old.extendedAttributes.isEmpty || !new.extendedAttributes.isEmpty else {
      throw .permissionDenied
    }
    // A principal must not change a directory's readcaps: their holders can read all files in it, also those of other
    // owners.
    guard old.type != .directory || old.readcaps == new.readcaps else { throw .permissionDenied }
  }

  /// A principal's new inode has no name yet. It must belong to a directory that the principal may write to.
  private func authorizeCreation(_ new: InodeRecord) throws(SectorError) {
    let attributes = new.attributes.part
    guard attributes.rules.owner == self.committer, attributes.servedByGeneration == nil, !new.links.part.isFrozen,
      !attributes.isHeld
    else {
      throw .permissionDenied
    }
    if attributes.type == .directory {
      guard new.content.part.size == 0, attributes.readcaps.isEmpty, !attributes.isCutOff, attributes.share == nil
      else {
        throw .permissionDenied
      }
    }
    let directories = Self.parentDirectories(of: new)
    guard !directories.isEmpty else { throw .invalidRecord(new.fileID, .contradiction("parents")) }
    guard directories.allSatisfy(self.rights.writable.contains) else { throw .permissionDenied }
  }

  /// Throws unless the committer may replace a credential by another one.
  ///
  /// - Parameter new: already verified, so signed by an authority above its path.
  func checkCredential(_ file: FileID, from old: CredentialFile?, to new: CredentialFile) throws(SectorError) {
    guard let old else { return }
    guard new.claims.domainPath == old.claims.domainPath, new.claims.serial >= old.claims.serial,
      new.claims.serial > old.claims.serial || new.claims == old.claims
    else { throw .invalidRecord(file, .contradiction("credential")) }
    if let known = old.addresses, let addresses = new.addresses, addresses.addresses.keyID == known.addresses.keyID {
      guard addresses.addresses.serial > known.addresses.serial || addresses.addresses == known.addresses else {
        throw .invalidRecord(file, .contradiction("credential"))
      }
    }
    if self.committerRole == .filesystem { return }
    // A process may change only its own addresses.
    guard self.identity.credentialPath == old.claims.domainPath.path, new.addresses != nil,
      new == old.replacing(addresses: new.addresses)
    else { throw .permissionDenied }
  }

  /// Throws unless the committer may remove an inode. Names must be removed together with their inode, so only
  /// filesystem services may remove inodes that have names.
  func authorizeRemoval(of old: InodeRecord) throws(SectorError) {
    guard old.fileID.inode != .superblock, old.fileID != .rootDirectory else {
      throw .invalidRecord(old.fileID, .contradiction("type"))
    }
    if self.committerRole == .filesystem { return }
    guard self.owns(old), self.rights.nameless.contains(old.fileID) else { throw .permissionDenied }
  }

  /// Whether the committer may learn that an inode exists.
  func maySee(_ record: InodeRecord) -> Bool {
    if self.committerRole == .filesystem || self.hasOwnerRights(for: record.attributes.part) { return true }
    if self.rights.nameless.contains(record.fileID) { return true }
    // This is the committer's own directory, which it may have to delegate to a new cluster.
    if record.fileID == self.committerSectorHostDirectory { return true }
    // This is the committer's own credential file, in which it publishes its addresses.
    if record.fileID == self.rights.credential { return true }
    return [Permission.read, .write, .execute].contains { self.permits($0, record) }
  }

  /// The directories in which an inode has or will have names, sorted and without duplicates.
  static func parentDirectories(of record: InodeRecord) -> [FileID] {
    let (parents, pending) = (record.links.part.parents, record.links.part.pending)
    // Nearly all inodes have one name, or are about to get their first. These need no set.
    guard let pending else { return parents.count < 2 ? parents : Set(parents).sorted() }
    return parents.isEmpty ? [pending.directory] : Set(parents + [pending.directory]).sorted()
  }

  private func owns(_ record: InodeRecord) -> Bool { record.attributes.part.rules.owner == self.committer }

  private func permits(_ wanted: Permission, _ record: InodeRecord) -> Bool {
    self.rights.accesses[record.fileID, default: []]
      .contains { $0.permits(wanted, by: record.attributes.part, for: self.identity) }
  }

  private func hasOwnerRights(for file: AttributesPart) -> Bool {
    // A share gives its manager no rights over credentials.
    guard file.type != .credential else { return file.rules.owner == self.identity.path }
    return self.rights.accesses[file.fileID, default: []].contains { $0.hasOwnerRights(for: file, self.identity) }
  }

  /// The directories that hold more or fewer names for an inode after the change, sorted.
  static func changedDirectories(_ old: LinksPart, _ new: LinksPart) -> [FileID] {
    self.nameCountChanges(old, new).keys.sorted()
  }

  /// The change in the number of names for an inode, for each directory where it is not zero.
  private static func nameCountChanges(_ old: LinksPart, _ new: LinksPart) -> [FileID: Int] {
    var counts: [FileID: Int] = [:]
    for parent in old.parents { counts[parent, default: 0] -= 1 }
    for parent in new.parents { counts[parent, default: 0] += 1 }
    if old.pending?.directory != new.pending?.directory {
      // Count a pending name as a million names, more than an inode can have, so that other names cannot cancel it out.
      if let directory = old.pending?.directory { counts[directory, default: 0] -= 1_000_000 }
      if let directory = new.pending?.directory { counts[directory, default: 0] += 1_000_000 }
    }
    return counts.filter { $0.value != 0 }
  }
}
