// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Synchronization

/// Copies file trees into the domain. One task walks the tree, and several others send files.
///
/// In recursive copies, the destination becomes like the source: an existing symbolic link with the name of a file is
/// replaced, not followed, and so is a read-only file of the caller. Only links that the user named are followed.
package struct UploadCopy: Sendable {
  private(set) var client: Client
  let results: CopyResults
  let progress: any CopyProgress
  let isRecursive: Bool
  let keepsAttributes: Bool
  let selection: CopySelection
  /// Whether a local file is in a mount of this domain.
  package var isMounted: @Sendable (LocalFile.Identity) -> Bool = { _ in false }
  /// Whether a local file is a file of the domain, in a mounted folder.
  package var isSameFile: @Sendable (LocalFile.Identity, FileID) -> Bool = { _, _ in false }
  /// The permissions that the copies of regular files may get.
  package var modeMask: FileMode = 0o7777
  /// Runs after the named files were compared with their destinations, so that a test can change those.
  var afterComparing: @Sendable () async throws -> Void = {}
  private let copiedNames = CopiedNames()
  private let retries: SpaceRetries
  private var linkTargets: UploadedLinkTargets

  package init(
    client: Client, results: CopyResults, progress: any CopyProgress, isRecursive: Bool, keepsAttributes: Bool,
    selection: CopySelection
  ) {
    self.client = client
    self.results = results
    self.progress = progress
    self.isRecursive = isRecursive
    self.keepsAttributes = keepsAttributes
    self.selection = selection
    self.retries = SpaceRetries { try results.reportError($0) }
    self.linkTargets = UploadedLinkTargets(client, copying: [])
  }

  /// A file or directory to copy, and its destination.
  package struct Pair: Sendable {
    let local: String
    let remote: RemotePath
    /// Whether the user named the destination. Otherwise it was derived from the local name.
    let isDestinationExplicit: Bool
    /// The destination's directory, if this copy has created it.
    var directory: FileInfo?
    /// The file at the destination; nil if there is none, or that is unknown.
    var present: PresentFile?
    /// The destination's directory, if it is part of the copy.
    var parent: RemotePath?
    /// The number of names below the path that the user named.
    var depth: Int = 0

    package init(local: String, remote: RemotePath, isDestinationExplicit: Bool, directory: FileInfo? = nil) {
      (self.local, self.remote, self.directory) = (local, remote, directory)
      self.isDestinationExplicit = isDestinationExplicit
    }
  }

  /// A process refuses further names for a file.
  private static let linkCountMax: Int = 1000

  private typealias Item = UploadItem

  /// The content of an item that one request can copy.
  private enum SmallContent: Sendable {
    case file([UInt8], hasChanged: Bool)
    case symbolicLink(target: String)
  }

  private typealias Copied = (info: FileInfo, hasChanged: Bool)

  /// The steps to perform after all files were copied.
  private struct DeferredSteps {
    /// Directories get their attributes after their contents were written.
    var directories: [(item: Item, info: FileInfo)] = []
    /// The directories whose mode or entries this copy may have changed.
    var openedDirectories: Set<RemotePath> = []
    /// The destinations of the directories above the current item.
    var enclosingCopies: [FileID] = []
    /// The names of each file that has several.
    var linkedNames: [LocalFile.Identity: [Item]] = [:]
    var pendingHardLinks: [(first: Item, others: [Item])] = []
    /// Unchanged files that need another mode.
    var modeChanges: [(item: Item, info: FileInfo)] = []
    var presentFiles: PresentFiles
    /// The paths written so far; nil for a single source, which cannot cause conflicts.
    var written: Set<RemotePath>?
    /// The local original of each present file that has several names.
    var originals: [FileID: LocalFile.Identity] = [:]

    /// Marks items as changed if their destination is a hard link to the copy of another local file.
    mutating func markSplitLinks(in items: inout [Item]) {
      for index in items.indices where items[index].isUnchanged && items[index].description.kind == .file {
        guard let present = items[index].present, present.linkCount > 1 else { continue }
        let identity: LocalFile.Identity = items[index].description.identity
        if self.originals[present.id] == nil { self.originals[present.id] = identity }
        items[index].isUnchanged = self.originals[present.id] == identity
      }
    }

    func isLinkedName(_ path: RemotePath) -> Bool {
      self.written?.contains(path) == true && self.linkedNames.values.joined().contains { $0.remote == path }
    }

    mutating func keep(_ file: Item) {
      if let present = file.present, !file.hasPresentMode { self.modeChanges.append((file, present)) }
    }
  }

  private var scan: UploadScan {
    UploadScan(
      client: self.client, results: self.results, progress: self.progress, isRecursive: self.isRecursive,
      keepsAttributes: self.keepsAttributes, selection: self.selection, modeMask: self.modeMask,
      isMounted: self.isMounted, replacesByName: { self.replacesByName($0) })
  }

  /// Throws the node's refusal if the total of the copy cannot fit.
  package func requireSpace(for pairs: [Pair], in plan: PlannedCopy) async throws {
    var sources: [(source: CopySource, destination: RemotePath)] = []
    for pair in pairs {
      let source: CopySource? = try await CopySource.local(
        pair.local, exclusions: self.selection.exclusions, isMounted: self.isMounted)
      if let source, self.isRecursive || source.entries == nil { sources.append((source, pair.remote)) }
    }
    // The node itself refuses a single file that cannot fit.
    guard sources.count > 1 || sources.first?.source.entries != nil else { return }
    try await plan.requireSpace(for: sources, conflicts: self.selection.isUpdate ? .replaceOrSkip : .replace)
  }

  /// Copies the local path of each pair to its path in the domain.
  package func run(_ pairs: [Pair]) async throws {
    var copy: UploadCopy = self
    copy.linkTargets = UploadedLinkTargets(self.client, copying: pairs.map { ($0.local, $0.remote) })
    try await self.results.runUntilOutage(of: pairs.map(\.remote), self.client) { [copy] in try await copy.copy(pairs) }
  }

  private func copy(_ pairs: [Pair]) async throws {
    var deferredSteps = DeferredSteps(
      presentFiles: PresentFiles(self.client, outages: self.results.outages, exclusions: self.selection.exclusions))
    if self.selection.isDryRun {
      for page in pairs.pages {
        for item in try await self.scan.describeTops(page, &deferredSteps.presentFiles) {
          try await self.scan.plan(item, &deferredSteps.presentFiles)
        }
      }
      return
    }
    if pairs.count > 1 { deferredSteps.written = [] }
    try await withThrowingTaskGroup(of: EndedBatch?.self) { group in
      var jobs = CopyJobs<Item>(isUpload: true, retries: self.retries) {
        try await self.copyBatch($0, sharesStream: $1)
      }
      for page in pairs.pages {
        var items: [Item] = try await self.scan.describeTops(page, &deferredSteps.presentFiles)
        try await self.afterComparing()
        deferredSteps.markSplitLinks(in: &items)
        for item in items {
          try await self.copyTree(item, isTop: true, &deferredSteps, &jobs, &group)
        }
      }
      for item in await self.planHardLinks(&deferredSteps) { try await self.start(item, &jobs, &group) }
      try await jobs.waitForAll(in: &group)
    }
    try await self.setAttributes(of: deferredSteps.modeChanges)
    for (first, others) in deferredSteps.pendingHardLinks {
      for item in others { try await self.link(item, to: first) }
      if first.isLinkedReadOnly, self.hasCurrentContent(first) { try await self.setAttributes(first) }
    }
    // Deeper directories come first, because the mode of a directory may close it. The first source of a path counts.
    var paths: Set<RemotePath> = []
    let levels = Dictionary(grouping: deferredSteps.directories.filter { paths.insert($0.item.remote).inserted }) {
      $0.item.remote.text.utf8.split(separator: UInt8(ascii: "/")).count
    }
    for (_, directories) in levels.sorted(by: { $0.key > $1.key }) {
      try await self.setAttributes(
        of: directories.filter {
          deferredSteps.openedDirectories.contains($0.item.remote) || $0.info.modified != $0.item.description.modified
        })
    }
  }

  private func setAttributes(of items: [(item: Item, info: FileInfo)]) async throws {
    for page in items.pages {
      for result in await self.performTogether(page, { try await $0.setAttributes($1.item, of: $1.info) }) {
        try result.get()
      }
    }
  }

  /// Runs `body` for all elements at once, with a copy whose requests share messages.
  private func performTogether<Element: Sendable, Value: Sendable>(
    _ elements: [Element], sharesStream: Bool = true,
    _ body: @escaping @Sendable (UploadCopy, Element) async throws -> Value
  ) async -> [Result<Value, any Error>] {
    if elements.isEmpty { return [] }
    var copy: UploadCopy = self
    copy.client.batchesOperations = sharesStream && elements.count > 1
    return await self.client.onEventLoop { [copy] in await elements.concurrentResults { try await body(copy, $0) } }
  }

  /// - Parameter info: the current details of the file or directory, if known.
  private func setAttributes(_ item: Item, of info: FileInfo? = nil) async throws {
    let (path, mode) = (
      item.remote.text, FileMode(rawValue: item.description.mode.rawValue & ~item.withheldPermissions)
    )
    let follows: Bool = item.pair.isDestinationExplicit || !self.isRecursive
    do {
      _ = try await withErrorPath(path) {
        var changes = CopiedAttributes(item.description).changes
        changes.mode = mode
        // A file has its time already, unless it was edited since. Such an edit must not look old.
        if item.description.kind == .file { changes.modified = nil }
        if info?.id.isRootDirectory == true {
          // Another mode or group could open the domain, or lock its users out.
          changes.mode = nil
        } else if mode != mode.withoutGroupOnlyPermissions {
          let present = if let info { info } else { try await self.client.stat(path, followsLink: follows) }
          changes.group = present.changes(toMode: mode).group
        }
        return try await self.client.setAttributes(path, changes, followsLink: follows)
      }
    } catch {
      try self.results.reportError(error)
    }
  }

  private func copyTree(
    _ item: Item, isTop: Bool, _ deferredSteps: inout DeferredSteps, _ jobs: inout CopyJobs<Item>,
    _ group: inout CopyJobs<Item>.Group
  ) async throws {
    let (local, remote, description) = (item.local, item.remote, item.description)
    do {
      let isTaken: Bool =
        description.kind == .directory
        ? deferredSteps.isLinkedName(remote) : deferredSteps.written?.insert(remote).inserted == false
      if isTaken {
        throw CommandFailure(
          "\(local): this was not copied, as it would overwrite \(remote), which was just written; copy it elsewhere"
        )
      }
      switch description.kind {
      case .file where self.isRecursive && description.linkCount > 1:
        deferredSteps.linkedNames[description.identity, default: []].append(item)
      case .file where item.isUnchanged:
        deferredSteps.keep(item)
        self.progress.skip(item)
      case .other where !isTop:
        self.results.recordUncopied(.special(description.specialTypeName), of: local)
      case .file, .symbolicLink, .other:
        if item.isUnchanged { self.progress.skip(item) } else { try await self.start(item, &jobs, &group) }
      case .directory:
        guard self.isRecursive else { throw item.isDirectoryError }
        try await self.copyDirectory(item, &deferredSteps, &jobs, &group)
        self.recordLosses(of: item)
      }
    } catch {
      try self.results.reportError(error)
    }
  }

  private func start(_ item: Item, _ jobs: inout CopyJobs<Item>, _ group: inout CopyJobs<Item>.Group) async throws {
    if item.isSmallFile || item.description.kind == .symbolicLink {
      try await jobs.add(item, byteCount: item.isSmallFile ? item.description.size : 0, to: &group)
    } else {
      try await jobs.add(to: &group) {
        do { try await self.copyFile(item) } catch { try self.retryOrReport(error, of: item) }
      }
    }
    self.recordLosses(of: item)
  }

  private func retryOrReport(_ error: any Error, of item: Item) throws {
    // A pipe cannot be read again.
    guard item.description.kind != .other else { return try self.results.reportError(error) }
    try self.retries.handle(error, byteCount: item.description.size) { try await self.copyFile(item) }
  }

  private func recordLosses(of item: Item) {
    if self.keepsAttributes, item.description.owner != LocalFile.userID {
      self.results.recordUncopied(.owner, of: item.local)
    }
    if item.hasExtendedAttributes { self.results.recordUncopied(.extendedAttributes, of: item.local) }
  }

  private func copyDirectory(
    _ item: Item, _ deferredSteps: inout DeferredSteps, _ jobs: inout CopyJobs<Item>,
    _ group: inout CopyJobs<Item>.Group
  ) async throws {
    // A file of an earlier source keeps the name.
    if deferredSteps.written?.contains(item.remote) == true { try await jobs.waitForAll(in: &group) }
    let (info, isNew) = try await withErrorPath(item.remote.text, isNew: true) {
      do {
        return if let creation = item.creation { try creation.get() } else { try await self.makeDirectory(item) }
      } catch let error where SpaceRetries.isLackOfSpace(error) {
        try await jobs.waitForAll(in: &group)
        return try await self.makeDirectory(item)
      }
    }
    if deferredSteps.enclosingCopies.contains(where: { self.isSameFile(item.description.identity, $0) }) {
      throw CommandFailure("\(item.local): this is the destination in a mounted folder; it was not copied into itself")
    }
    deferredSteps.enclosingCopies.append(info.id)
    defer { deferredSteps.enclosingCopies.removeLast() }
    deferredSteps.directories.append((isNew ? item : self.withholdingPermissions(of: item, from: info), info))
    var isOpen: Bool = !(item.isPresentDirectory && item.hasPresentMode)
    defer { if isOpen { deferredSteps.openedDirectories.insert(item.remote) } }
    var present: [RemotePath: PresentFile] = [:]
    if self.selection.isUpdate, !isNew {
      present = try await deferredSteps.presentFiles.files(in: item.remote, local: item.local, depth: item.pair.depth)
    }
    for names in try await LocalFile.onThread({ try LocalFile.list(self.scan.refresh(item).local) }).pages {
      var items: [Item] = try await self.scan.entries(
        names, of: item, present: present, newDirectory: isNew ? info : nil)
      deferredSteps.markSplitLinks(in: &items)
      if !isOpen, items.contains(where: \.needsEntry) {
        _ = await self.open(info, for: item)
        isOpen = true
      }
      let indices: [Int] = items.indices.filter {
        items[$0].description.kind == .directory && deferredSteps.written?.contains(items[$0].remote) != true
      }
      let creations = await self.performTogether(indices.map { items[$0] }) { try await $0.makeDirectory($1) }
      for case .failure(let error) in creations { self.results.outages.notice(error) }
      for (index, creation) in zip(indices, creations) { items[index].creation = creation }
      for inside in items {
        try await self.copyTree(inside, isTop: false, &deferredSteps, &jobs, &group)
      }
    }
  }

  /// A user may have closed an existing directory, and it may hold other files. So a copy never lets more users in.
  private func withholdingPermissions(of item: Item, from present: FileInfo) -> Item {
    var restricted: Item = item
    // Modes do not count in a shared folder.
    guard present.sharePermission == nil else { return item }
    restricted.withheldPermissions = item.description.mode.rawValue & ~present.mode.rawValue & 0o077
    if restricted.withheldPermissions != 0 { self.results.recordUncopied(.widerMode, of: item.remote.text) }
    return restricted
  }

  /// Makes a directory into which files can be copied, and which is no more accessible than the local one.
  private func makeDirectory(_ item: Item) async throws -> (info: FileInfo, isNew: Bool) {
    if item.isPresentDirectory, let present = item.present {
      // With the right mode, the directory is opened only when an entry must change.
      return (item.hasPresentMode ? present : await self.open(present, for: item), false)
    }
    let path = item.remote.text
    let mode = FileMode(rawValue: item.description.mode.rawValue & 0o777 | 0o700)
    do {
      let info = try await self.client.makeDirectory(path, mode: mode.withoutGroupOnlyPermissions)
      // New files in the directory get its group, so set it first.
      guard let group = info.changes(toMode: mode).group else { return (info, true) }
      return (try await self.client.setAttributes(path, AttributeChanges(group: group)), true)
    } catch let error as BlocktreeError where error.reason == .alreadyExists {
      let present = try await self.client.stat(path, followsLink: item.pair.isDestinationExplicit)
      if present.type == .credential { throw BlocktreeError.destinationIsCredential(path) }
      guard present.type == .directory else {
        throw CommandFailure(
          "\(path): a file with this name exists, which is not a directory; remove it, or choose another name")
      }
      return (await self.open(present, for: item), false)
    }
  }

  /// Lets the owner write to a directory, which may be read-only after an earlier copy. Ignores a refusal: other
  /// callers may be permitted to write already.
  private func open(_ present: FileInfo, for item: Item) async -> FileInfo {
    let open = FileMode(rawValue: present.mode.rawValue & (item.description.mode.rawValue | 0o7000) | 0o700)
    guard open != present.mode, !present.id.isRootDirectory else { return present }
    let changed = try? await self.client.setAttributes(
      item.remote.text, AttributeChanges(mode: open), followsLink: item.pair.isDestinationExplicit)
    if changed != nil, item.pair.isDestinationExplicit, present.mode.rawValue & ~open.rawValue & 0o077 != 0 {
      self.results.note(
        "\(item.remote): its mode was \(present.mode), and is now restricted like that of \(item.local)")
    }
    return changed ?? present
  }

  // MARK: Links

  /// Decides about the files with several names, and opens their directories. Returns the names to copy.
  private func planHardLinks(_ steps: inout DeferredSteps) async -> [Item] {
    var copies: [Item] = []
    for names in steps.linkedNames.values.sorted(by: { $0[0].local < $1[0].local }) {
      let plan: HardLinkPlan = HardLinkPlan(names.map(\.nameState)) {
        guard let first = names[$0].present else { return true }
        return first.id.generation == names[$1].present?.id.generation && first.linkCount < Self.linkCountMax
      }
      var first: Item = names[plan.target]
      first.isUnchanged = !plan.copiesTarget
      for index in plan.kept { steps.keep(names[index]) }
      self.progress.skip(
        fileCount: names.count - plan.links.count - (plan.copiesTarget ? 1 : 0),
        byteCount: plan.copiesTarget ? 0 : first.description.size)
      if plan.copiesTarget { copies.append(first) } else if plan.links.isEmpty { continue }
      steps.pendingHardLinks.append((first, plan.links.map { names[$0] }))
    }
    let changed: [Item] = copies + steps.pendingHardLinks.flatMap(\.others)
    let closed: Set<RemotePath> = Set(changed.compactMap(\.pair.parent)).subtracting(steps.openedDirectories)
    for page in steps.directories.filter({ closed.contains($0.item.remote) }).pages {
      _ = await self.performTogether(page) { await $0.open($1.info, for: $1.item) }
    }
    steps.openedDirectories.formUnion(closed)
    return copies
  }

  private func makeSymbolicLink(_ item: Item, to localTarget: String) async throws -> FileInfo {
    let target: String = try await self.linkTargets.stored(localTarget)
    if let warning = await self.linkTargets.warning(for: item.local, storedAs: target) { self.results.note(warning) }
    let (path, changes) = (item.remote.text, CopiedAttributes(item.description).symbolicLinkChanges)
    do {
      try await self.client.makeSymbolicLink(path, to: target)
    } catch let error as BlocktreeError where error.reason == .alreadyExists {
      // Replacing an equal link would only fill the trash.
      if let present = try? await self.client.readSymbolicLink(path), MachineLinkTarget.areEquivalent(present, target),
        let info = try? await self.client.setAttributes(path, changes, followsLink: false)
      {
        return info
      }
      _ = try await self.replace(item) { try await self.client.makeSymbolicLink($0.text, to: target) }
    }
    return try await self.client.setAttributes(path, changes, followsLink: false)
  }

  /// Replaces an item's destination by the link that `make` creates. A rename takes no condition, so the client checks.
  private func replace(_ item: Item, by make: (RemotePath) async throws -> FileInfo) async throws -> FileInfo {
    try await self.client.makeAndRename(item.remote) { beside in
      let info: FileInfo = try await make(beside)
      try await self.condition(for: item)?.check(at: item.remote.text, self.client)
      return info
    }
  }

  /// Whether a name of a file with hard links was copied, or needed no copy. Otherwise an older file may have the name.
  /// That file must get neither the item's mode nor its other names.
  private func hasCurrentContent(_ item: Item) -> Bool { item.isUnchanged || self.copiedNames.contains(item.remote) }

  /// Adds another name of a copied file.
  private func link(_ item: Item, to first: Item) async throws {
    let existing: String = first.remote.text
    do {
      guard self.hasCurrentContent(first) else {
        throw CommandFailure("\(existing): this was not copied")
      }
      if first.isUnchanged, first.isLinkedReadOnly {
        try await self.client.setAttributes(existing, AttributeChanges(mode: self.mode(of: first)), followsLink: false)
      }
      let info: FileInfo
      do {
        info = try await self.client.makeLink(item.remote.text, to: existing)
      } catch let error as BlocktreeError where error.reason == .alreadyExists && !first.isUnchanged {
        info = try await self.replace(item) { try await self.client.makeLink($0.text, to: existing) }
      }
      self.progress.addFile()
      self.results.add(local: item.local, remote: item.remote.text, info)
    } catch is CancellationError {
      throw CancellationError()
    } catch let error where OutageWatch.isOutage(error) {
      try self.results.reportError(PathFailure(path: item.remote.text, error: error))
    } catch {
      if self.skips(item, after: error) { return }
      // This fails if the names are in different clusters, the file has too many names, or its copy has failed.
      let needsCopy: Bool = !(item.isUnchanged && item.hasPresentMode)
      do { if needsCopy { try await self.copyFile(item) } } catch { try self.results.reportError(error) }
      guard self.hasCurrentContent(item) else { return }
      self.results.recordUncopied(.hardLink, of: item.local)
      if needsCopy, item.isLinkedReadOnly { try await self.setAttributes(item) }
    }
  }

  // MARK: Files

  /// Copies small files and symbolic links.
  private func copyBatch(_ items: [Item], sharesStream: Bool) async throws {
    let contents = try await LocalFile.onThread { items.map { item in Result { try self.readSmall(item) } } }
    let copies = await self.performTogether(contents, sharesStream: sharesStream) { copy, content -> Copied? in
      guard let (item, content) = try content.get() else { return nil }
      return try await copy.writing(item) { try await copy.copySmall(content, of: item, if: $0) }
    }
    for (item, copy) in zip(items, copies) {
      do {
        if let copied = try copy.get() { try self.record(copied, of: item) } else { try await self.copyFile(item) }
      } catch {
        if !self.skips(item, after: error) { try self.retryOrReport(error, of: item) }
      }
    }
  }

  /// Runs a write with the item's condition, and adds the destination to its errors.
  private func writing(_ item: Item, _ write: (CopyCondition?) async throws -> Copied) async throws -> Copied {
    try await withErrorPath(item.remote.text, isNew: true) { try await write(self.condition(for: item)) }
  }

  /// Nil if the copy may replace any file.
  private func condition(for item: Item) -> CopyCondition? {
    self.selection.isUpdate ? CopyCondition(compared: item.present) : nil
  }

  private func skips(_ item: Item, after error: any Error) -> Bool {
    guard self.selection.skips(item.remote.text, after: error, self.results) else { return false }
    self.progress.skip(item)
    return true
  }

  private func record(_ copied: Copied, of item: Item) throws {
    self.progress.addFile()
    self.results.add(local: item.local, remote: item.remote.text, copied.info)
    if item.description.linkCount > 1 { self.copiedNames.insert(item.remote) }
    if copied.hasChanged { throw item.changedError }
  }

  private func copyFile(_ item: Item) async throws {
    let (local, remote) = (item.local, item.remote)
    let countBytes: @Sendable (UInt64) -> Void = self.progress.makeFileCallback()
    let copied: Copied
    do {
      copied = try await self.writing(item) { condition in
        if let (item, content) = try await LocalFile.onThread({ try self.readSmall(item) }) {
          return try await self.copySmall(content, of: item, if: condition)
        }
        let options = CopyOptions(keepsAttributes: self.keepsAttributes, progress: countBytes)
        var copied = try await self.client.uploadFile(
          fromFile: local, to: remote.text, options: options, takesName: self.replacesByName(item),
          condition: condition, in: item.pair.directory, modeMask: self.modeMask)
        if item.isLinkedReadOnly, self.isRecursive {
          copied.info = try await self.client.setAttributes(remote.text, AttributeChanges(mode: self.mode(of: item)))
        }
        return copied
      }
    } catch {
      countBytes(0)
      if self.skips(item, after: error) { return }
      throw error
    }
    try self.record(copied, of: item)
  }

  private func replacesByName(_ item: Item) -> Bool { self.isRecursive && !item.pair.isDestinationExplicit }

  /// The mode with which the file is written.
  private func mode(of item: Item) -> FileMode {
    let mode = item.description.mode.rawValue
    if !self.keepsAttributes { return FileMode(rawValue: mode & 0o777) }
    return FileMode(rawValue: item.isLinkedReadOnly && self.isRecursive ? mode | 0o200 : mode)
  }

  /// Reads an item, and describes it again. Nil if it is large or sparse. Blocks.
  private func readSmall(_ item: Item) throws -> (Item, SmallContent)? {
    let item: Item = try self.scan.refresh(item)
    if item.description.kind == .symbolicLink {
      return (item, .symbolicLink(target: try LocalFile.readSymbolicLink(item.local)))
    }
    guard item.isSmallFile,
      let bytes = try LocalFile.readWholeIfSmall(
        item.local, limit: CopyLimits.smallFileByteCountMax, followsLink: !self.isRecursive)
    else { return nil }
    return (item, .file(bytes, hasChanged: item.description.hasChanged(until: try self.scan.refresh(item).description)))
  }

  private func copySmall(_ content: SmallContent, of item: Item, if condition: CopyCondition?) async throws -> Copied {
    switch content {
    case .file(let bytes, let hasChanged): (try await self.copySmallFile(bytes, of: item, if: condition), hasChanged)
    case .symbolicLink(let target): (try await self.makeSymbolicLink(item, to: target), false)
    }
  }

  private func copySmallFile(_ bytes: [UInt8], of item: Item, if condition: CopyCondition?) async throws -> FileInfo {
    let path = item.remote.text
    let modified = self.keepsAttributes ? CopiedAttributes(item.description).modified : nil
    let mode = try await UploadedMode(
      self.mode(of: item), isKept: self.keepsAttributes, at: path, followsLink: !self.replacesByName(item),
      in: item.pair.directory, self.client)
    let info: FileInfo
    do { info = try await self.write(bytes, item, mode: mode.initialMode, modified: modified, if: condition) } catch {
      await mode.restoreFormerPermissions(at: path, self.client)
      throw error
    }
    self.progress.add(UInt64(bytes.count))
    return try await mode.complete(info, at: path, modified: modified, self.client)
  }

  private func write(
    _ bytes: [UInt8], _ item: Item, mode: FileMode, modified: Timestamp?, if condition: CopyCondition?
  ) async throws -> FileInfo {
    let takesName: Bool = self.replacesByName(item)
    if takesName || condition != nil {
      let copying: CopyWriteMode = CopyWriteMode(takesName: takesName, condition: condition)
      return try await self.client.writeCopy(bytes, to: item.remote.text, copying, mode: mode, modified: modified)
    }
    return try await self.client.writeBytes(bytes, to: item.remote.text, mode: mode, modified: modified)
  }
}

/// The paths to which files were copied that have further names.
private final class CopiedNames: Sendable {
  private let paths = Mutex<Set<RemotePath>>([])

  func insert(_ path: RemotePath) { self.paths.withLock { _ = $0.insert(path) } }
  func contains(_ path: RemotePath) -> Bool { self.paths.withLock { $0.contains(path) } }
}
