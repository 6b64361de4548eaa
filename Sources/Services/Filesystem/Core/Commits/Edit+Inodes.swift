// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

// Steps that create, change or check a single inode.
extension Edit {
  /// The draft of an inode; nil if its record is damaged or missing, which must not fail a change of another file.
  mutating func intactDraft(_ file: FileID) async throws(FilesystemError) -> RecordDraft? {
    do throws(FilesystemError) { return try await self.draft(file) } catch {
      switch error {
      case .dataLoss, .sector(.dataLoss): return nil
      default: throw error
      }
    }
  }

  /// Creates an inode with a name in a directory that is open in the edit.
  mutating func createInode(
    _ entry: DirectoryEntry, in parent: InodeState, content: ContentPart, mode: Mode, owner: TreePath,
    unix: UnixAttributes? = nil, blocks: Commit.Blocks? = nil, credential: [UInt8]? = nil
  ) async throws(FilesystemError) {
    // The group is the parent's, as in a set-group-ID directory, so that all files of a directory share a group.
    let group = try self.originalRecord(of: parent).attributes.part.rules.group
    let acting = self.actingFor
    var entry = entry
    entry.safeInDirectoryEpoch = try self.originalRecord(of: parent).content.part.keyEpoch
    var content = content
    content.actingFor = acting
    var attributes = AttributesPart(
      fileID: entry.fileID, version: 1, type: entry.type,
      rules: AccessRules(owner: owner, group: group, mode: mode), changed: self.time, created: self.time)
    attributes.actingFor = acting
    if let key = entry.key, let unix = try self.newFileUnixAttributes(unix, entry.type, in: parent) {
      attributes.extendedAttributes = try unix.sealedForNewFile(with: key, of: content)
    }
    var links = LinksPart(fileID: entry.fileID, version: 1, count: 1, parents: [parent.fileID])
    links.actingFor = acting
    var draft = RecordDraft(new: entry.fileID, content: content, attributes: attributes, links: links)
    draft.blocks = blocks
    draft.credential = credential
    self.put(draft)
    try await self.insertUnchecked(entry, in: parent)
  }

  mutating func setContent(of draft: inout RecordDraft, to change: FileContentIO.ChangedContent) {
    var content = change.content
    content.version = draft.version
    content.modified = FileTime(nanoseconds: self.time)
    content.actingFor = self.actingFor
    draft.content = content
    draft.blocks = change.blocks
  }

  /// Replaces one parent directory in an inode's links part. Does not change directory entries.
  mutating func changeParent(_ file: FileID, from: FileID, to: FileID) async throws(FilesystemError) {
    let draft = try await self.draft(file)
    guard var links = draft.currentLinks, let place = links.parents.firstIndex(of: from) else {
      if let old = draft.old, try await !self.filesystem.wasUnmarkedBeforeCleanup(old) { throw .contended }
      throw try await self.damageOrConflict(.dataLoss(file, .record))
    }
    links.parents[place] = to
    if from != to { links.lastShared = max(links.lastShared, await self.lastShared(in: from)) }
    // Within one directory the links stay the same, but signing them again gives the inode a new version.
    self.put(draft.changing(links, actingFor: self.actingFor))
  }

  mutating func setFrozen(_ isFrozen: Bool, of file: FileID) async throws(FilesystemError) {
    let draft: RecordDraft = try await self.draft(file)
    guard var links = draft.currentLinks, links.isFrozen != isFrozen else { return }
    links.isFrozen = isFrozen
    self.put(draft.changing(links, actingFor: self.actingFor))
  }

  /// The last time when the files in a directory were in a share: 0 for never, and now if that is unknown. Ignores the
  /// home and the directories above it, which no file can leave.
  func lastShared(in directory: FileID) async -> Int64 {
    var (next, last): (FileID, Int64) = (directory, 0)
    for _ in 0..<SectorLimits.ancestorsMax {
      if next == self.filesystem.home.fileID { return last }
      // Resolving the path has just cached these records.
      var record: InodeRecord? = self.knownDraft(next)?.old ?? self.filesystem.inodes.record(of: next)
      if record == nil { record = try? await self.filesystem.newestRecord(next) }
      guard let links = record?.links.part, record?.attributes.part.share == nil,
        let parent = links.parents.first ?? links.pending?.directory
      else { break }
      (next, last) = (parent, max(last, links.lastShared))
    }
    return max(last, self.time)
  }

  /// Requires that a directory is empty, both now and when the edit is committed.
  mutating func requireEmpty(_ entry: DirectoryEntry) async throws(FilesystemError) {
    do throws(FilesystemError) { try await self.openDirectory(try await self.filesystem.state(of: entry)) } catch {
      // The key was replaced after the parent directory was read.
      if case .keyOutdated = error { throw .contended }
      // The entry existed when the parent directory was read.
      if case .notFound = error { throw try await self.damageOrConflict(.dataLoss(entry.fileID, .missing)) }
      throw error
    }
    guard self.directories[entry.fileID]?.entries.isEmpty == true else { throw .notEmpty }
  }
}
