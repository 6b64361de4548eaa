// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Examines local files, and chooses those that an ``UploadCopy`` must copy. It changes nothing, so a dry run needs
/// only this type.
struct UploadScan: Sendable {
  typealias Item = UploadItem
  typealias Pair = UploadCopy.Pair

  let client: Client
  let results: CopyResults
  let progress: any CopyProgress
  let isRecursive: Bool
  let keepsAttributes: Bool
  let selection: CopySelection
  let modeMask: FileMode
  let isMounted: @Sendable (LocalFile.Identity) -> Bool
  /// Whether the copy replaces a symbolic link at an item's destination, instead of following it.
  let replacesByName: @Sendable (UploadItem) -> Bool

  /// Describes the pairs that the user has named, and their destinations if the copy compares them.
  func describeTops(_ pairs: [Pair], _ presentFiles: inout PresentFiles) async throws -> [Item] {
    let items: [Item] = try await self.describe(pairs).filter { item in
      guard LocalPath.name(of: item.local) != nil, self.isExcluded(item) else { return true }
      self.results.note("\(item.local): skipped, because --exclude matches it")
      return false
    }
    self.noteIncluded(items.filter { LocalPath.name(of: $0.local) != nil })
    guard self.selection.isUpdate else { return items }
    let lookup: PresentFiles = presentFiles
    async let found: [Result<Pair, any Error>] = items.concurrentResults { item in
      var pair: Pair = item.pair
      let follows: Bool = item.description.kind != .symbolicLink && !self.replacesByName(item)
      pair.present = try await lookup.file(at: pair.remote, followsLink: follows)
      return pair
    }
    try await presentFiles.begin(
      with: items.filter { self.isRecursive && $0.description.kind == .directory }.map { ($0.local, $0.remote) })
    for case .failure(let error) in await found { try self.results.reportError(error) }
    let tops: [Item] = try await self.describe(found.compactMap { try? $0.get() })
    if tops.count == 1, pairs.count == 1 { await self.warnOfNesting(tops[0]) }
    return await self.permitted(among: tops)
  }

  private func warnOfNesting(_ top: Item) async {
    guard self.isRecursive, top.description.kind == .directory, top.present == nil, !top.pair.isDestinationExplicit,
      let parent = top.remote.parent, parent.name != nil, let page = try? await self.client.listPage(parent.text),
      let names = try? await LocalFile.onThread({ try LocalFile.list(top.local) })
    else { return }
    let warning: NestingWarning = NestingWarning(source: top.local, destination: parent.text)
    if let text = warning.text(sourceNames: names, destinationNames: page.entries.map(\.name)) {
      self.results.note(text)
    }
  }

  /// Describes entries of a local directory, and leaves out those that must not be copied.
  ///
  /// - Parameter newDirectory: the directory's copy, if this command has created it.
  func entries(
    _ names: [String], of directory: Item, present: [RemotePath: PresentFile], newDirectory: FileInfo?
  ) async throws -> [Item] {
    let pairs: [Pair] = names.map { name in
      var pair: Pair = Pair(
        local: LocalPath.join(directory.local, name), remote: directory.remote.appending(name),
        isDestinationExplicit: false, directory: newDirectory)
      (pair.present, pair.parent, pair.depth) = (present[pair.remote], directory.remote, directory.pair.depth + 1)
      return pair
    }
    // An excluded name must not be examined: it may be a mount that hangs, or a file that the user cannot access.
    let wanted: [Pair] = pairs.filter {
      !self.selection.exclusions.contains($0.local, depth: $0.depth, isDirectory: false)
    }
    let items: [Item] = try await self.describe(wanted).filter { item in
      if item.description.kind == .directory, self.isExcluded(item) { return false }
      let identity: LocalFile.Identity = item.description.identity
      guard identity.device != directory.description.identity.device, self.isMounted(identity) else { return true }
      self.results.note("\(item.local): skipped, because it is a mount of this domain")
      return false
    }
    self.noteIncluded(items)
    return await self.permitted(among: items)
  }

  private func noteIncluded(_ items: [Item]) {
    if items.contains(where: { $0.description.kind != .directory }) { self.selection.exclusions.noteIncludedFile() }
  }

  private func isExcluded(_ item: Item) -> Bool {
    self.selection.exclusions.contains(
      item.local, depth: item.pair.depth, isDirectory: item.description.kind == .directory)
  }

  /// Leaves out the items whose destination is newer, and must stay.
  private func permitted(among items: [Item]) async -> [Item] {
    guard self.selection.isUpdate else { return items }
    var permitted: [Item] = []
    for item in items {
      let replaces: Bool =
        [.file, .symbolicLink].contains(item.description.kind) && [.file, .symbolicLink].contains(item.present?.type)
      if self.selection.permitsCopy(
        modified: item.description.modified, to: item.remote.text, over: replaces ? item.present?.modified : nil,
        self.results)
      {
        permitted.append(item)
      } else {
        self.progress.skip(item)
      }
    }
    await self.warnOfUndoneRestores(among: permitted)
    return permitted
  }

  /// A restored version keeps its old time, so the content that it has replaced counts as newer.
  private func warnOfUndoneRestores(among items: [Item]) async {
    let suspects: [Item] = items.filter { item in
      guard let present = item.present, present.type == .file else { return false }
      return present.modified < item.description.modified && present.changed > item.description.modified
    }
    for (directory, items) in Dictionary(grouping: suspects, by: \.remote.parent) {
      guard let directory, let trash = try? await self.client.trash(of: directory.text, includesInfo: true) else {
        continue
      }
      let versions: [String?: [DirectoryEntry]] = Dictionary(grouping: trash, by: \.trash?.versionOf)
      for item in items
      where versions[item.remote.name]?.contains(where: { $0.info?.modified == item.description.modified }) == true {
        self.results.note(
          "\(item.remote): the source equals a previous version of this file, so copying it undoes a restore; "
            + "see 'btrpc versions'")
      }
    }
  }

  /// Records the files that a copy of the item would write.
  func plan(_ item: Item, _ presentFiles: inout PresentFiles) async throws {
    do {
      switch item.description.kind {
      case .other where item.pair.depth > 0:
        self.results.recordUncopied(.special(item.description.specialTypeName), of: item.local)
      case .file, .symbolicLink, .other:
        if !item.isUnchanged { self.results.addPlanned(local: item.local, remote: item.remote.text) }
      case .directory:
        guard self.isRecursive else { throw item.isDirectoryError }
        let present: [RemotePath: PresentFile] =
          item.isPresentDirectory
          ? try await presentFiles.files(in: item.remote, local: item.local, depth: item.pair.depth) : [:]
        for names in try await LocalFile.onThread({ try LocalFile.list(item.local) }).pages {
          for inside in try await self.entries(names, of: item, present: present, newDirectory: nil) {
            try await self.plan(inside, &presentFiles)
          }
        }
      }
    } catch {
      try self.results.reportError(error)
    }
  }

  /// Reports the pairs that cannot be described, and leaves them out.
  private func describe(_ pairs: [Pair]) async throws -> [Item] {
    try await LocalFile.onThread {
      try pairs.compactMap { pair -> Item? in
        do {
          let description: LocalFile.Description = try self.describe(local: pair.local)
          return Item(
            pair: pair, description: description,
            hasExtendedAttributes: self.keepsAttributes && LocalFile.hasExtendedAttributes(pair.local),
            isUnchanged: pair.present?.matches(description, at: pair.local) ?? false)
        } catch {
          try self.results.reportError(error)
          return nil
        }
      }
    }
  }

  /// Follows a link that the user named, except in recursive copies. Blocks.
  private func describe(local: String) throws -> LocalFile.Description {
    try LocalFile.describe(local, followsLink: !self.isRecursive).restricted(to: self.modeMask)
  }

  /// Describes an item again, because it may have waited long for its turn. Blocks.
  func refresh(_ item: Item) throws -> Item {
    let description = try self.describe(local: item.local)
    guard description.kind == item.description.kind else { throw item.changedError }
    return Item(pair: item.pair, description: description)
  }
}
