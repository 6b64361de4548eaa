// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Transport
internal import Trust

/// Selects the entries that a user sees in a directory that she only passes: credentials, sites, entries that name her,
/// and directories that lead to a credential, a site or one of her shares.
///
/// A directory that is closed to her is selected only if it leads to one of her shares. She must be able to look
/// it up on her way there.
struct ListingFilter: Sendable {
  struct Selection: Sendable {
    var shown: Set<PathComponent> = []
    /// The entries whose visibility depends on a cluster that cannot be reached.
    var undecided: Set<PathComponent> = []
  }

  private let core: Filesystem
  private let directory: InodeRecord
  private let caller: CallerIdentity
  /// The caller's access inside the directory.
  private let access: PathAccess
  private var ways: LeadingDirectories

  /// The filter for a caller's listing of a directory; nil if the caller may see all entries.
  ///
  /// - Throws: `permissionDenied` if the caller may not list the directory at all.
  static func required(
    toList directory: InodeRecord, at place: ResolvedPath, for caller: CallerIdentity, in core: Filesystem
  ) throws(FilesystemError) -> ListingFilter? {
    if core.permits(.read, of: directory, at: place, for: caller) { return nil }
    let attributes: AttributesPart = directory.attributes.part
    guard place.access.permitsFilteredListing(of: attributes, for: caller) else { throw .permissionDenied }
    return ListingFilter(
      core: core, directory: directory, caller: caller, access: place.access.entering(attributes, for: caller),
      ways: LeadingDirectories(in: directory.fileID, at: place.path, for: caller, core))
  }

  /// Filters a page, so that its cursor reveals no hidden name.
  ///
  /// - Parameters:
  ///   - unfiltered: the entries from `cursor` on.
  ///   - known: the version of the directory that they were read from.
  /// - Returns: at most `count` entries, which can be none before the end; and whether entries may be missing.
  mutating func page(
    from unfiltered: (entries: [DirectoryEntry], next: DirectoryCursor?), of known: InodeState.VerifiedVersion,
    after cursor: DirectoryCursor?, count: Int, turns: ReadTurns?
  ) async throws(FilesystemError) -> (entries: [DirectoryEntry], next: DirectoryCursor?, isIncomplete: Bool) {
    if case .list(let list)? = known.directory {
      // This cursor is a name, and a caller can make one up. If the page or its duration depended on the hidden names
      // after the cursor, a binary search would find them. So filter the whole directory, which is small.
      let selection: Selection = try await self.select(from: list.all.filter { !$0.name.isInTrash }, turns: turns)
      var start: DirectoryList.Cursor?
      if case .list(let position)? = cursor { start = position }
      let page = list.page(after: start, count: count) { selection.shown.contains($0) }
      return (page.entries, page.next.map { DirectoryCursor.list($0) }, !selection.undecided.isEmpty)
    }
    // This cursor is a hash with a secret key, so a page may end at a hidden entry.
    let selection: Selection = try await self.select(from: unfiltered.entries, turns: turns)
    let shown: [DirectoryEntry] = unfiltered.entries.filter { selection.shown.contains($0.name) }
    var next: DirectoryCursor? = unfiltered.next
    if shown.count > count, let last = shown.prefix(count).last {
      next = known.directory?.cursor(after: last.name, before: shown[count].name)
    }
    return (Array(shown.prefix(count)), next, !selection.undecided.isEmpty)
  }

  /// Decides about some entries of the directory. Reads their records, but no directory below them.
  mutating func select(from entries: [DirectoryEntry], turns: ReadTurns?) async throws(FilesystemError) -> Selection {
    var selection: Selection = Selection(shown: Set(entries.filter { $0.type == .credential }.map(\.name)))
    let others: [DirectoryEntry] = entries.filter { $0.type != .credential }
    let takesTurns: Bool = others.count > ReadTurns.smallListingEntryCountMax
    var passed: [DirectoryEntry] = []
    var closed: [DirectoryEntry] = []
    for first in stride(from: 0, to: others.count, by: EntryBatch.entryCountMax) {
      try await WalkStep.begin()
      let batch: [DirectoryEntry] = Array(others[first...].prefix(EntryBatch.entryCountMax))
      let turn: ReadStep.Turn? = takesTurns ? try await turns?.next(reading: batch.lazy.map(\.fileID)) : nil
      defer { turn?.end() }
      for item in await EntryBatch(reading: batch, of: self.directory, verifies: true, in: self.core).items {
        do throws(FilesystemError) {
          guard let file = try await self.attributes(of: item) else { continue }
          if !self.access.reveals(file, to: self.caller) {
            if item.entry.type == .directory { closed.append(item.entry) }
          } else if self.access.names(self.caller, in: file) || file.servedByGeneration != nil {
            selection.shown.insert(item.entry.name)
          } else if item.entry.type == .directory {
            passed.append(item.entry)
          }
        } catch {
          switch error {
          case .sector(.unreachable): selection.undecided.insert(item.entry.name)
          // A lookup does not reveal such a file either.
          case .dataLoss, .sector(.dataLoss), .newerFormat: break
          default: throw error
          }
        }
      }
    }
    let leading: Selection = try await self.ways.select(passed: passed, closed: closed)
    selection.shown.formUnion(leading.shown)
    selection.undecided.formUnion(leading.undecided)
    return selection
  }

  /// The verified attributes of an entry's file; nil if it was removed.
  private func attributes(of item: EntryBatch.Item) async throws(FilesystemError) -> AttributesPart? {
    if let record = try item.read.get() { return record.attributes.part }
    guard let record = try await self.core.newestRecord(item.entry.fileID) else { return nil }
    try await self.core.verify(record)
    return record.attributes.part
  }
}
