// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Transport
internal import Trust

/// Reads several small files as of one moment.
///
/// An attempt reads all records, pins their versions, and reads the records again. Versions only grow, so equal ones
/// prove a common moment. After a conflict, the next attempts block this node's writers of these inodes meanwhile.
struct Snapshots: Sendable {
  struct File: Sendable {
    let name: PathComponent?
    /// Nil if the file does not exist.
    var info: FileInfo?
    var data: [UInt8] = []
    /// Pins the version until its data is read.
    fileprivate var reader: FileReader?
  }

  struct Snapshot: Sendable {
    var files: [File]
    /// Nil if the caller may not know the directory's names.
    let directoryToken: ContentToken?
  }

  static let fileCountMax: Int = 1_000
  static let byteCountMax: Int = 2 << 20
  /// Keeps an answer below the 4 MiB that gRPC clients accept, even if all files have long paths and access lists.
  static let descriptionByteCountMax: Int = 3 << 19
  /// The largest directory that is read as a whole. Its trash and subdirectories count, too.
  private static let directoryByteCountMax: Int = 32 << 20

  let core: Filesystem

  /// - Parameter paths: empty for all regular files that a listing of the directory shows.
  func read(_ paths: [RelativePath], in directory: TreePath, turns: ReadTurns, for caller: CallerIdentity)
    async throws(FilesystemError) -> Snapshot
  {
    var isFirstAttempt: Bool = true
    var found: [InodeState] = []
    return try await self.core.retryingOutdatedKeys { () throws(FilesystemError) in
      let base: BaseDirectory = try await BaseDirectory(
        directory, holding: paths, rotating: .none, for: caller, in: self.core)
      // Another node cannot pin versions for this one.
      let canPin: Bool = self.core.role.stores(base.top.state.fileID.generation)
      return try await Retry.onConflict { () throws(FilesystemError) -> Snapshot? in
        try turns.requireWanted()
        let blocked: [InodeState] =
          exchange(&isFirstAttempt, with: false) ? [] : base.states + exchange(&found, with: [])
        var snapshot: Snapshot = try await self.core.blockingChanges(of: blocked) { () async throws(FilesystemError) in
          var snapshot: Snapshot = try await self.pin(paths, in: base, for: caller, &found)
          if !canPin { try await self.readData(of: &snapshot.files, turns: nil) }
          return snapshot
        }
        if canPin { try await self.readData(of: &snapshot.files, turns: turns) }
        return snapshot
      }
    }
  }

  /// - Parameter states: gets the files that the paths lead to, even if the attempt fails.
  private func pin(
    _ paths: [RelativePath], in base: BaseDirectory, for caller: CallerIdentity, _ states: inout [InodeState]
  ) async throws(FilesystemError) -> Snapshot {
    var edit: Edit = Edit(self.core, caller: caller)
    try await base.open(in: &edit)
    let top: InodeRecord = try edit.originalRecord(of: base.top.state)
    let wanted: [RelativePath] = paths.isEmpty ? try await self.listedFiles(in: base.top, edit) : paths
    var files: [File] = wanted.map { File(name: $0.name) }
    var found: [(index: Int, entry: DirectoryEntry)] = []
    for (index, path) in wanted.enumerated() {
      let entry: DirectoryEntry? = try await base.about(.path(paths.isEmpty ? nil : index)) {
        () throws(FilesystemError) in try await base.entry(at: path, &edit)
      }
      if let entry { found.append((index, entry)) }
    }
    for (_, entry) in found { states.append(try await self.core.state(of: entry)) }
    let items: [EntryBatch.Item] = await self.records(of: found.map(\.entry), in: top, verifies: true)
    var versions: [Version] = []
    for ((item, state), (index, _)) in zip(zip(items, states.suffix(found.count)), found) {
      await LongWork.pauseIfNeeded()
      guard let known = try await self.version(of: state, item) else {
        throw try await edit.damageOrConflict(.dataLoss(state.fileID, .missing))
      }
      versions.append(known.record.version)
      guard let directory = try base.directory(of: wanted[index]) else { throw .contended }
      try await base.about(.path(paths.isEmpty ? nil : index)) { () throws(FilesystemError) in
        try await self.describe(&files[index], .init(state: state, entry: item.entry), known, in: directory, caller)
      }
    }
    try Self.requireSmall(files)
    for (item, version) in zip(await self.records(of: found.map(\.entry), in: top, verifies: false), versions) {
      var record: InodeRecord? = try item.read.get()
      if record == nil { record = try await self.core.newestRecord(item.entry.fileID) }
      guard record?.version == version else { throw .contended }
    }
    guard try await edit.isCurrent() else { throw .contended }
    return Snapshot(files: files, directoryToken: base.top.showsNames ? top.contentToken : nil)
  }

  private func records(of entries: [DirectoryEntry], in directory: InodeRecord, verifies: Bool) async
    -> [EntryBatch.Item]
  {
    var items: [EntryBatch.Item] = []
    for first in stride(from: 0, to: entries.count, by: EntryBatch.entryCountMax) {
      let batch: [DirectoryEntry] = Array(entries[first...].prefix(EntryBatch.entryCountMax))
      items += await EntryBatch(reading: batch, of: directory, verifies: verifies, in: self.core).items
    }
    return items
  }

  private func version(of state: InodeState, _ item: EntryBatch.Item) async throws(FilesystemError)
    -> InodeState.VerifiedVersion?
  {
    guard let record = try item.read.get() else { return try await self.core.newestVersion(state) }
    return try await self.core.version(of: state, with: record, isVerified: true)
  }

  /// Describes a file that the caller may know of, and pins its content.
  private func describe(
    _ file: inout File, _ found: ResolvedPath.Found, _ known: InodeState.VerifiedVersion,
    in directory: BaseDirectory.Directory, _ caller: CallerIdentity
  ) async throws(FilesystemError) {
    if found.state.type == .directory {
      file.info = self.core.info(of: known.record, key: found.state.key).seen(by: caller, directory.inside.access)
      return
    }
    guard found.state.type == .file, let name = file.name else { throw .notRegularFile(known.record) }
    try self.core.requirePermission(.read, of: known.record, at: directory.place(of: name, found), for: caller)
    guard let reader = try await FileReader.pinning(known, found.state, in: self.core) else { throw .contended }
    (file.info, file.reader) = (reader.info.seen(by: caller, directory.inside.access), reader)
  }

  private static func requireSmall(_ files: [File]) throws(FilesystemError) {
    let byteCount: Int = files.reduce(0) { $0 + Int(clamping: $1.reader?.info.size ?? 0) }
    guard byteCount <= Self.byteCountMax else { throw .tooLarge("data", limit: Self.byteCountMax, found: byteCount) }
  }

  /// The regular files of the base that a listing shows, sorted by name.
  private func listedFiles(in top: BaseDirectory.Directory, _ edit: Edit) async throws(FilesystemError)
    -> [RelativePath]
  {
    guard let known = edit.directories[top.state.fileID]?.known else { throw .contended }
    let own: ResolvedPath = try await self.core.resolvedPath(of: top.inside.path, for: edit.caller, follow: false)
    guard own.found?.state.fileID == top.state.fileID else { throw .keyOutdated(top.state.fileID) }
    var filter: ListingFilter? = try ListingFilter.required(
      toList: known.record, at: own, for: edit.caller, in: self.core)
    guard known.record.size <= Self.directoryByteCountMax else {
      throw .tooLarge("directory", limit: Self.directoryByteCountMax, found: Int(clamping: known.record.size))
    }
    var (names, cursor): ([PathComponent], DirectoryCursor?) = ([], nil)
    repeat {
      await LongWork.pauseIfNeeded()
      let page: (entries: [DirectoryEntry], next: DirectoryCursor?) = try await self.core.page(
        of: top.state, known, from: cursor, count: Listings.pageEntryCountMax
      ) { !$0.isInTrash }
      let files: [DirectoryEntry] = page.entries.filter { $0.type == .file }
      names += try await filter?.select(from: files, turns: nil).shown.map(\.self) ?? files.map(\.name)
      guard names.count <= Self.fileCountMax else {
        throw .tooLarge("files", limit: Self.fileCountMax, found: names.count)
      }
      cursor = page.next
    } while cursor != nil
    return names.sorted().map(RelativePath.init)
  }

  private func readData(of files: inout [File], turns: ReadTurns?) async throws(FilesystemError) {
    let isLarge: Bool =
      files.count > ReadTurns.smallListingEntryCountMax
      || files.reduce(0) { $0 + ($1.reader?.info.size ?? 0) } > ReadTurns.smallReadByteCountMax
    for first in stride(from: 0, to: files.count, by: ReadTurns.smallListingEntryCountMax) {
      let indexes: Range<Int> = files[first...].prefix(ReadTurns.smallListingEntryCountMax).indices
      let turn: ReadStep.Turn? =
        isLarge ? try await turns?.next(reading: files[indexes].compactMap(\.info?.fileID)) : nil
      defer { turn?.end() }
      for index in indexes {
        guard var reader = files[index].reader.take() else { continue }
        while files[index].data.count < reader.info.size {
          files[index].data += try await reader.read(offset: UInt64(files[index].data.count), count: Self.byteCountMax)
        }
      }
    }
  }
}
