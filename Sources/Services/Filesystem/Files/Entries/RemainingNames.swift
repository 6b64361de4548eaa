// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// The other names of a file that loses one name. A revocation above the lost name no longer finds the file, so the
/// other entries must show that its key is compromised.
struct RemainingNames {
  /// The entry that is removed or moved away.
  let lost: DirectoryEntry
  /// The directory of that entry. It must be open in the edit.
  let directory: InodeState
  let core: Filesystem

  /// Marks each entry that a revocation above the lost name would miss. Skips directories that this process cannot
  /// open.
  ///
  /// The edit must change the file's links, so that it fails if the file gets another key or name meanwhile.
  func markIfCompromised(_ edit: inout Edit) async throws(FilesystemError) {
    guard self.lost.key != nil, let parents = try await edit.draft(self.lost.fileID).currentLinks?.parents,
      parents.count > 1
    else { return }
    let isCompromised = self.lost.isCompromised(in: try edit.originalRecord(of: self.directory).content.part.keyEpoch)
    if isCompromised { try await self.mark(in: self.directory, &edit) }
    let others = Set(parents).subtracting([self.directory.fileID]).sorted()
    if others.isEmpty { return }
    do throws(FilesystemError) {
      let way = try await self.way(to: self.directory.fileID) ?? []
      let steps = try await self.steps(along: way)
      for other in others {
        guard let otherWay = try await self.way(to: other) else { continue }
        let left = Filesystem.unsharedAncestors(way, for: otherWay)
        let isBehindCompromisedKey = steps?.suffix(left.count).contains(where: \.isCompromised) ?? true
        let losesReaders = try await KeyReaders.losesKeyHolders(from: way, to: otherWay, &edit)
        guard isCompromised || isBehindCompromisedKey || losesReaders,
          let otherSteps = try await self.steps(along: otherWay)
        else { continue }
        try await self.markNowOrWithEdit(in: otherSteps.last?.state ?? self.core.homeDirectory, &edit)
      }
    } catch {
      // Another directory has got a new key, or was removed.
      if case .keyOutdated = error { throw .contended }
      throw error == .notFound ? .contended : error
    }
  }

  /// The directories below the home, down to this one; nil if it is not at or below the home.
  private func way(to directory: FileID) async throws(FilesystemError) -> [FileID]? {
    var way: [FileID] = []
    var next = directory
    while next != self.core.home.fileID {
      guard way.count <= TreePath.byteCountMax / 2,
        let parent = try await self.core.newestRecord(next)?.links.part.parents.first
      else { return nil }
      way.append(next)
      next = parent
    }
    return way.reversed()
  }

  /// A directory, and whether it has readcaps or a compromised key.
  private typealias Step = (state: InodeState, isCompromised: Bool)

  /// Nil if this process cannot open one of the directories.
  private func steps(along way: [FileID]) async throws(FilesystemError) -> [Step]? {
    var steps: [Step] = []
    var parent = self.core.homeDirectory
    for file in way {
      guard let known = try await self.core.newestDirectory(parent),
        let entry = try await self.core.entries(in: parent, known, where: { $0.fileID == file }).first
      else {
        guard try await self.core.newestRecord(file)?.links.part.parents.first == parent.fileID else {
          throw .contended
        }
        return nil
      }
      parent = try await self.core.state(of: entry)
      if parent.key == nil { return nil }
      // Read the readcaps before the entries below, so that a concurrent revocation shows in one of them.
      let hasReadcaps = try await self.core.newestRecord(file)?.attributes.part.readcaps.isEmpty == false
      steps.append((parent, hasReadcaps || entry.isCompromised(in: known.record.content.part.keyEpoch)))
    }
    return steps
  }

  /// Uses a separate commit if the edit cannot include the directory. If the edit then fails, the mark only causes a
  /// needless new key.
  private func markNowOrWithEdit(in other: InodeState, _ edit: inout Edit) async throws(FilesystemError) {
    let hasRoom = edit.directories.count < min(16, SectorLimits.commitByteCountMax / 8 / self.core.sectors.sectorSize)
    if edit.directories[other.fileID] != nil || hasRoom && other.fileID.generation == self.directory.fileID.generation {
      try await self.mark(in: other, &edit)
      return
    }
    var separate = Edit(self.core, caller: .principal(self.core.identity.path))
    separate.leaseHolder = edit.leaseHolder
    if try await self.mark(in: other, &separate), try await self.core.commit(&separate) == nil { throw .contended }
  }

  /// Returns whether an entry has changed.
  @discardableResult
  private func mark(in directory: InodeState, _ edit: inout Edit) async throws(FilesystemError) -> Bool {
    try await edit.openDirectory(directory)
    let entries = try await edit.entries(of: self.lost.fileID, in: directory).filter { !$0.isMarkedCompromised }
    for var entry in entries {
      entry.isMarkedCompromised = true
      try await edit.update(entry, in: directory)
    }
    return !entries.isEmpty
  }
}
