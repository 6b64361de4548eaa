// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc
internal import Pacing
internal import Support
internal import Trust

/// Holds new files and attributes of directories in memory, and decides when to store them. The files of a directory
/// are sent together, so that they share a commit. The directory's attributes follow them.
package final class DeferredChanges: Sendable {
  typealias Instant = ContinuousClock.Instant

  struct Name: Hashable, Sendable {
    let directory: DirectoryReference
    let name: PathComponent
  }

  private struct File {
    let name: Name
    let path: PathAndFileID
    var content: DeferredContent
    let createdAt: Instant = .now
    var writers: FileWriters?
    var isOpen: Bool = true
    var isSent: Bool = false
  }

  private struct Attributes {
    let path: PathAndFileID
    var changes: AttributeChanges = AttributeChanges()
    let createdAt: Instant = .now
    var isSent: Bool = false
  }

  private struct State: StateWithWaiters {
    var files: [FileID: File] = [:]
    var names: [Name: FileID] = [:]
    var attributes: [FileID: Attributes] = [:]
    /// The results for files that are still open.
    var outcomes: [FileID: DeferredFileWriter.Outcome] = [:]
    var ids: ReservedFileIDs = ReservedFileIDs()
    var changeTimes: ShownChangeTimes = ShownChangeTimes()
    var byteCount: Int = 0
    /// The number of files that were created since the last batch.
    var recentCount: Int = 0
    var hasTimer: Bool = false
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0
  }

  /// The most files, and the most directories, with changes in memory.
  private static let countMax: Int = 256
  private static let filesPerBatch: Int = 64
  /// How long closed files and attributes wait for further changes.
  private static let delay: Duration = .milliseconds(800)
  private static let tick: Duration = .milliseconds(100)

  let lostWrites: SharedLostWrites = SharedLostWrites()
  let outageRetry: OutageRetry = OutageRetry()
  let freeSpace: FreeSpaceMonitor
  private let tree: any PreparedFileTree
  private let root: TreePath
  private let byteCountMax: Int
  private let backgroundWork: BackgroundWork
  private let log: @Sendable (String) -> Void
  private let pacer: Pacer = Pacer()
  private let state: Mutex<State> = Mutex(State())
  private let progress: AwaitedTransferProgress = AwaitedTransferProgress()

  init(
    _ tree: any PreparedFileTree, _ options: MountedTreeOptions, _ backgroundWork: BackgroundWork,
    log: @escaping @Sendable (String) -> Void
  ) {
    self.tree = tree
    self.freeSpace = FreeSpaceMonitor(tree, options.cacheSize, backgroundWork)
    self.root = options.mountedDirectory
    self.byteCountMax = options.cacheSize.pendingWriteByteCountMax / 4
    self.backgroundWork = backgroundWork
    self.log = log
  }

  func withIDs<Value: Sendable>(_ body: (inout ReservedFileIDs) -> Value) -> Value {
    self.state.withLock { body(&$0.ids) }
  }

  // MARK: Reading

  /// Nil if the path means a file by its id, or the mounted directory.
  func name(of path: PathAndFileID) -> Name? {
    if let known = path.knownFile { return known.name.map { Name(directory: .id(known.file), name: $0) } }
    return path.path.parent == self.root ? path.path.last.map { Name(directory: .root, name: $0) } : nil
  }

  /// The description of a file that is not stored yet; nil for other files.
  func info(of id: FileID) -> FileInfo? { self.state.withLock { $0.files[id]?.content.info } }

  func info(named name: Name) -> FileInfo? { self.state.withLock { $0.names[name] }.flatMap(self.info(of:)) }

  func info(at path: PathAndFileID) -> FileInfo? {
    if let name = self.name(of: path) { return self.info(named: name) }
    return path.knownFile.flatMap { self.info(of: $0.file) }
  }

  /// The result of storing a file, until its creator closes it.
  func outcome(of id: FileID) -> DeferredFileWriter.Outcome? { self.state.withLock { $0.outcomes[id] } }

  /// A description from the domain as programs must see it.
  func shown(_ stored: FileInfo) -> FileInfo {
    self.state.withLock { state in
      var info: FileInfo = stored
      info.id = state.ids.shown(info.id)
      if let changes = state.attributes[info.id]?.changes { info.apply(changes) }
      return info
    }
  }

  func shown(_ stored: DirectoryEntry) -> DirectoryEntry {
    var entry: DirectoryEntry = stored
    (entry.id, entry.info) = (self.withIDs { $0.shown(stored.id) }, stored.info.map(self.shown))
    return entry
  }

  /// The `ctime` for programs. Descriptions keep the stored time, because it identifies their version.
  func changeTime(of info: FileInfo) -> Timestamp { self.state.withLock { $0.changeTimes.time(of: info) } }

  // MARK: Changing

  /// Adds an open file, after waiting for room.
  func add(_ content: DeferredContent, named name: Name, at path: PathAndFileID) async throws {
    let byteCountMax: Int = self.byteCountMax
    // Batches begin here instead of at `close`, because programs set attributes after closing a file.
    if self.state.withLock({ $0.recentCount >= Self.filesPerBatch || $0.byteCount >= byteCountMax / 2 }) {
      self.state.withLock { $0.recentCount = 0 }
      self.sendFiles { !$0.isOpen }
    }
    if self.state.withLock({ $0.files.count >= Self.countMax && !$0.files.values.contains(where: \.isSent) }) {
      self.sendFiles { _ in true }
    }
    try await self.wait { $0.files.count < Self.countMax && $0.byteCount < byteCountMax / 4 * 3 }
    self.state.withLock { state in
      state.files[content.info.id] = File(name: name, path: path, content: content)
      state.names[name] = content.info.id
      state.recentCount += 1
    }
    self.startTimerIfNeeded()
  }

  /// Changes a file in memory. Returns nil if it has been sent, if memory is short, or if `body` returns false.
  func change(_ id: FileID, _ body: (inout DeferredContent) -> Bool) -> FileInfo? {
    self.state.withLock { state in
      guard let index = state.files.index(forKey: id), !state.files.values[index].isSent,
        state.byteCount < self.byteCountMax
      else { return nil }
      let formerCount: Int = state.files.values[index].content.bytes.count
      guard body(&state.files.values[index].content) else { return nil }
      state.byteCount += state.files.values[index].content.bytes.count - formerCount
      return state.files.values[index].content.info
    }
  }

  /// Changes attributes of a directory in memory. Returns false if the caller must store the change itself.
  func add(_ changes: AttributeChanges, of directory: FileID, at path: PathAndFileID) -> Bool {
    defer { self.startTimerIfNeeded() }
    return self.state.withLock { state in
      var pending: Attributes = state.attributes[directory] ?? Attributes(path: path)
      guard !pending.isSent, state.attributes.count < Self.countMax else { return false }
      pending.changes = pending.changes.followed(by: changes)
      state.attributes[directory] = pending
      return true
    }
  }

  func setWriters(_ writers: FileWriters, of id: FileID) { self.state.withLock { $0.files[id]?.writers = writers } }

  func close(_ id: FileID) async {
    let outcome: DeferredFileWriter.Outcome? = self.state.withLock { state in
      state.files[id]?.isOpen = false
      return state.outcomes.removeValue(forKey: id)
    }
    await outcome?.opening?.close()
  }

  // MARK: Waiting

  // These methods return when the changes are stored or have failed. They throw only `CancellationError`.

  func store(_ id: FileID) async throws {
    guard let directory = self.state.withLock({ $0.files[id]?.name.directory }) else { return }
    self.sendFiles { $0.content.info.id == id || !$0.isOpen && $0.name.directory == directory }
    try await self.wait { $0.files[id] == nil }
  }

  /// - Parameter directory: nil for all directories.
  func storeFiles(in directory: DirectoryReference?) async throws {
    let ids: [FileID] = self.sendFiles { directory == nil || $0.name.directory == directory }
    for id in ids { try await self.wait { $0.files[id] == nil } }
  }

  func storeAttributes(of directory: DirectoryReference) async throws {
    guard case .id(let id) = directory, let createdAt = self.sendAttributes(of: id) else { return }
    try await self.wait { $0.attributes[id]?.createdAt != createdAt }
  }

  func storeAll() async throws {
    let directories: [FileID] = self.state.withLock { Array($0.attributes.keys) }
    for id in directories { self.sendAttributes(of: id) }
    try await self.storeFiles(in: nil)
    for id in directories { try await self.storeAttributes(of: .id(id)) }
  }

  private func wait(until isOver: @Sendable (State) -> Bool) async throws {
    while !self.state.withLock({ isOver($0) }) {
      try Task.checkCancellation()
      let wait = AwaitedTransferProgress.beginWaitingIfMeasured(self.progress)
      await self.state.wait(unless: isOver)
      wait?.end()
    }
  }

  // MARK: Sending

  /// The timer runs while there are changes. It is background work, so the mount does not end before they are stored.
  private func startTimerIfNeeded() {
    if self.state.withLock({ exchange(&$0.hasTimer, with: true) }) { return }
    self.backgroundWork.start {
      repeat { try? await Task.sleep(for: Self.tick) } while self.sendOldChanges()
    }
  }

  /// Returns whether any changes remain.
  private func sendOldChanges() -> Bool {
    let now: Instant = .now
    let isDue: Bool = self.state.withLock { state in
      state.files.values.contains { !$0.isSent && !$0.isOpen && now - $0.createdAt >= Self.delay }
        || state.attributes.values.contains { !$0.isSent && now - $0.createdAt >= Self.delay }
    }
    // Younger changes go with the oldest one, because directories can share a commit, too.
    self.sendFiles { $0.isOpen ? now - $0.createdAt >= MountLimits.writeBufferingTime : isDue }
    for (id, pending) in self.state.withLock({ $0.attributes }) where isDue && now - pending.createdAt >= Self.tick {
      self.sendAttributes(of: id)
    }
    return self.state.withLock { state in
      state.hasTimer = !state.files.isEmpty || !state.attributes.isEmpty
      return state.hasTimer
    }
  }

  /// Returns the ids of the chosen files, including those that were sent before.
  @discardableResult
  private func sendFiles(where isChosen: (File) -> Bool) -> [FileID] {
    let chosen: [File] = self.state.withLock { state in
      let chosen: [File] = state.files.values.filter(isChosen)
      for file in chosen { state.files[file.content.info.id]?.isSent = true }
      return chosen
    }
    // In this order, the files of a directory arrive together.
    for file in chosen.filter({ !$0.isSent }).sorted(by: { $0.createdAt < $1.createdAt }) {
      let writer = DeferredFileWriter(
        tree: self.tree, outageRetry: self.outageRetry, path: file.path, content: file.content, isOpen: file.isOpen)
      self.backgroundWork.start {
        let transfer: Pacer.Transfer = await self.pacer.beginInTurn(file.content.bytes.count)
        let outcome: DeferredFileWriter.Outcome = await AwaitedTransferProgress.$current.withValue(self.progress) {
          await writer.store()
        }
        self.pacer.end(transfer, wasDelivered: outcome.failure == nil)
        self.finish(file, outcome)
      }
    }
    return chosen.map { $0.content.info.id }
  }

  private func finish(_ file: File, _ outcome: DeferredFileWriter.Outcome) {
    let id: FileID = file.content.info.id
    if let failure = outcome.failure {
      var empty: FileInfo = file.content.info
      (empty.size, empty.storedByteCount) = (0, 0)
      self.report(
        failure.error, failure.effect, of: id, at: file.path,
        leaving: outcome.hasName ? .incomplete(nil) : .nameless(placeholder: outcome.id == nil ? empty : nil))
    }
    self.updateAndWake { state in
      if let stored = outcome.id { state.ids.record(id, storedAs: stored) }
      if let time = outcome.changed { state.changeTimes.record(file.content.info, storedAt: time) }
      if state.files.removeValue(forKey: id)?.isOpen == true {
        state.outcomes[id] = outcome
      } else if let opening = outcome.opening {
        self.backgroundWork.start { await opening.close() }
      }
      state.names[file.name] = nil
      state.byteCount -= file.content.bytes.count
    }
  }

  /// Returns the time that identifies the directory's pending change; nil if it has none.
  @discardableResult
  private func sendAttributes(of id: FileID) -> Instant? {
    let pending: Attributes? = self.state.withLock { state in
      defer { state.attributes[id]?.isSent = true }
      return state.attributes[id]
    }
    guard let pending, !pending.isSent else { return pending?.createdAt }
    self.backgroundWork.start {
      do {
        // New names would change the modification time again.
        try await self.storeFiles(in: .id(id))
        _ = try await self.outageRetry.run { _ in try await self.tree.setAttributes(pending.path, pending.changes) }
      } catch {
        self.report(error, "attributes of \(pending.path) are lost", of: id, at: pending.path, leaving: .nothing)
      }
      self.updateAndWake { $0.attributes[id] = nil }
    }
    return pending.createdAt
  }

  private func report(
    _ error: any Error, _ effect: String, of id: FileID, at path: PathAndFileID, leaving remains: LostWrites.Remains
  ) {
    let failure = MountErrno(error)
    self.log("\(effect): \(String(cString: strerror(failure.errorNumber))) (\(error))")
    let writers: Set<CallingProgram> = self.state.withLock { $0.files[id]?.writers }?.programs ?? []
    self.lostWrites.with { $0.record(MountErrno(late: error), of: id, at: path, leaving: remains, writers: writers) }
    self.freeSpace.recordFailure()
  }

  private func updateAndWake(_ change: (inout State) -> Void) {
    let waiters: [UInt64: CheckedContinuation<Void, Never>] = self.state.withLock { state in
      change(&state)
      return exchange(&state.waiters, with: [:])
    }
    for waiter in waiters.values { waiter.resume() }
  }
}
